// A change of what a virtual machine is made of, but for its disks.
import { el } from './dom.js';
import { ask, reason } from './api.js';
import { field, form, tell } from './dialog.js';
import { hardwareFields } from './hardware.js';
import { upkeepFields } from './upkeep.js';

/**
 * @param {VM} vm
 * @param {Look} look
 */
export async function changeVM(vm, look) {
  const title = `Settings of ${vm.name}`;
  /** @type {Definition} */
  let definition;
  try {
    definition = await ask('getDefinition', { name: vm.name });
  } catch (failure) {
    tell(title, reason(failure));
    return;
  }
  const runs = Boolean(vm.runs_on) || vm.condition === 'waiting';
  const hardware = hardwareFields(definition, runs);
  const upkeep = upkeepFields(definition);
  form({
    title,
    fields: [
      field('Memory in MiB', 'memory', { type: 'number', min: 32, required: true, value: definition.memory_mib, disabled: runs },
        runs ? 'It can change while the virtual machine is powered off. So can its processors, the way it boots, its network cards and cloud-init.'
          : 'Each host needs that much free: the secondary has as much memory.'),
      el('label', {}, 'Kernel arguments', el('textarea', { name: 'cmdline', rows: 2, spellcheck: 'false', autocapitalize: 'off' }, definition.cmdline),
        el('span', { class: 'hint' }, `Such as root=/dev/vda2. Most systems need none, and with firmware they have no effect.${runs ? ' They apply at its next start.' : ''}`)),
      hardware.element,
      upkeep.element,
    ],
    yes: 'Save',
    act: async ({ memory, cmdline }) => {
      const changes = { ...hardware.changes(), ...upkeep.changes() };
      if (!runs && Number(memory) !== definition.memory_mib) {
        changes.memory_mib = Number(memory);
      }
      if (cmdline.trim() !== (definition.cmdline ?? '')) {
        changes.cmdline = cmdline.trim();
      }
      if (Object.keys(changes).length > 0) {
        await ask('changeDefinition', { name: vm.name }, changes);
        await look();
      }
    },
  });
}
