// A change of what a virtual machine is made of, but for its disks.
import { ask, reason } from './api.js';
import { form, tell } from './dialog.js';
import { hardwareFields } from './hardware.js';
import { expire } from './polled.js';
import { fields } from './vmfields.js';

/**
 * @param {VM} vm
 * @param {Look} look
 */
export async function changeVM(vm, look) {
  const title = `Settings of ${vm.name}`;
  /** @type {API.Definition} */
  let definition;
  try {
    definition = await ask(vm.pending ? 'getNextDefinition' : 'getDefinition', { name: vm.name });
  } catch (failure) {
    tell(title, reason(failure));
    return;
  }
  const runs = Boolean(vm.runs_on) || vm.condition === 'waiting';
  const hardware = hardwareFields(definition);
  form({
    title,
    text: (runs || Boolean(vm.pending)) && 'Changes of its hardware and cloud-init stay pending until its next start. Start order, notes and lock change at once.',
    fields: [hardware.element],
    yes: 'Save',
    act: async () => {
      const changes = hardware.changes();
      if (Object.keys(changes).length > 0) {
        const waits = vm.pending || (runs && Object.keys(changes).some((name) => fields[name]?.change === 'while off'));
        await ask(waits ? 'stageChange' : 'changeDefinition', { name: vm.name }, changes);
        expire(); // the notes
        await look();
      }
    },
  });
}
