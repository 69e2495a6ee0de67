// The dialog that copies a VM, or one of its snapshots, to a new VM.
import { el } from './dom.js';
import { ask, reason } from './api.js';
import { form, nameField } from './dialog.js';
import { skipField } from './gaps.js';
import { startJob } from './jobs.js';
import { linkField, preview, previewLines } from './preview.js';
import { roomForCopy } from './room.js';
import { MiB, sized, sizeOf } from './size.js';

/**
 * @param {VM} vm
 * @param {Look} look
 * @param {API.Snapshot} [snapshot]
 */
export async function cloneVM(vm, look, snapshot) {
  /** @type {API.Preview} */
  const foreseen = await preview({ kind: 'clone', vm: vm.name, snapshot: snapshot?.name })
    .catch((failure) => ({ original: vm.name, lines: [`What the clone duplicates isn't known: ${reason(failure)}`] }));
  form({
    title: snapshot ? `Clone snapshot ${snapshot.name} of ${vm.name}` : `Clone ${vm.name}`,
    text: ["The clone is a full copy with its own UUID and MAC addresses. It is off until you start it.",
      previewLines(foreseen), await roomForCopy(vm, snapshot)],
    fields: [nameField('Name of the clone', `${vm.name.slice(0, 26)}-clone`), memoryField(), linkField(foreseen), skipField()],
    yes: 'Clone',
    act: ({ name, memory, skip, disconnected }) => startJob(ask('cloneVM', { name: vm.name }, {
      name, snapshot: snapshot?.name, memory_mib: sizeOf(memory, MiB) / MiB || undefined, skip_unreadable: skip ? true : undefined,
      disconnected: disconnected ? true : undefined,
    }), look),
  });
}

/** memoryField lets a copy have less memory than its original. */
export const memoryField = () => el('label', {}, 'Memory in MiB', el('input', { name: 'memory', ...sized(MiB, 32 * MiB), placeholder: 'as the original' }),
  el('span', { class: 'hint' }, 'Each host holds the memory of all VMs, so a copy of a large VM may need less.'));
