// A change of what a virtual machine is made of, but for its disks.
import { ask, reason } from './api.js';
import { form, tell } from './dialog.js';
import { hardwareFields } from './hardware.js';

/**
 * @param {VM} vm
 * @param {Look} look
 */
export async function changeVM(vm, look) {
  const title = `Settings of ${vm.name}`;
  /** @type {API.Definition} */
  let definition;
  try {
    definition = await ask('getDefinition', { name: vm.name });
  } catch (failure) {
    tell(title, reason(failure));
    return;
  }
  const runs = Boolean(vm.runs_on) || vm.condition === 'waiting';
  const hardware = hardwareFields(definition, runs);
  form({
    title,
    text: runs && 'Its hardware is locked. It can change while the virtual machine is powered off. Kernel arguments and the time zone apply at its next start.',
    fields: [hardware.element],
    yes: 'Save',
    act: async () => {
      const changes = hardware.changes();
      if (Object.keys(changes).length > 0) {
        await ask('changeDefinition', { name: vm.name }, changes);
        await look();
      }
    },
  });
}
