// A VM's snapshots, which are whole copies on the volume.
import { $, draw, el } from './dom.js';
import { isOff } from './actions.js';
import { ask, reason } from './api.js';
import { cloneVM } from './clone.js';
import { certain, field, form } from './dialog.js';
import { lacks, skipField } from './gaps.js';
import { startJob } from './jobs.js';
import { consistency, drawPolled, hint, table, verb } from './parts.js';
import { polled } from './polled.js';
import { preview, previewLines } from './preview.js';
import { roomForCopy } from './room.js';
import { bytes, moment } from './words.js';

const every = 10_000; // ms between requests

/**
 * @param {VM} vm
 * @param {Look} look
 */
export function showSnapshots(vm, look) {
  const off = isOff(vm);
  draw($('#snapshot-actions'), [vm.name, vm.disks], () => el('button', { onclick: () => take(vm, look) }, 'Take snapshot'));
  drawPolled($('#snapshots'), polled('listSnapshots', { name: vm.name }, every), (/** @type {API.Snapshot[]} */ snapshots) => {
    if (snapshots.length === 0) {
      return hint('There is no snapshot of this VM.');
    }
    return [
      table(['Name', 'Time', 'Size', 'Consistency', ''], [...snapshots].reverse().map((s) => [
        el('b', {}, s.name), moment(s.time), el('span', {}, bytes(s.disk_bytes), lacks(s)), consistency(s),
        el('span', { class: 'buttons operator' },
          off && verb('Roll back', `to ${s.name}`, () => rollBack(s, look)),
          verb('Clone', s.name, () => cloneVM(vm, look, s)),
          verb('Delete', s.name, () => remove(s, look), true)),
      ])),
      !off && el('p', { class: 'hint operator' }, 'Shut the VM down to roll it back.'),
    ];
  }, off);
}

/**
 * @param {VM} vm
 * @param {Look} look
 */
async function take(vm, look) {
  form({
    title: `Take a snapshot of ${vm.name}`,
    text: ['A snapshot has the disks as they are now, but not the memory. It is on the same volume, so it is no backup. A running VM keeps running.',
      await roomForCopy(vm)],
    fields: [field('Name', 'name', { placeholder: 'from date and time', autocomplete: 'off', autocapitalize: 'off', autofocus: true }, 'Lower-case letters, digits and hyphens'),
      skipField()],
    yes: 'Take snapshot',
    act: ({ name, skip }) => startJob(ask('takeSnapshot', { name: vm.name }, { name: name.trim().toLowerCase(), skip_unreadable: skip ? true : undefined }), look),
  });
}

/**
 * @param {API.Snapshot} snapshot
 * @param {Look} look
 */
async function rollBack(snapshot, look) {
  const foreseen = await preview({ kind: 'rollback', vm: snapshot.vm, snapshot: snapshot.name })
    .then(previewLines, (failure) => el('p', { class: 'error' }, reason(failure)));
  form({
    title: `Roll ${snapshot.vm} back to ${snapshot.name}?`,
    text: [`All changes to its disks and settings since the snapshot (${moment(snapshot.time)}) are lost. This can't be undone. The snapshot stays.`,
      foreseen,
      'The volume needs room for another copy until the rollback is complete. If it fails, nothing is lost.'],
    fields: [certain(`The current data of ${snapshot.vm} is no longer needed.`)],
    yes: 'Roll back',
    danger: true,
    act: () => startJob(ask('rollBack', { name: snapshot.vm, snapshot: snapshot.name }), look),
  });
}

/**
 * @param {API.Snapshot} snapshot
 * @param {Look} look
 */
function remove(snapshot, look) {
  form({
    title: `Delete snapshot ${snapshot.name} of ${snapshot.vm}?`,
    text: "The VM and its other snapshots don't change. This can't be undone.",
    yes: 'Delete',
    danger: true,
    act: async () => {
      await ask('deleteSnapshot', { name: snapshot.vm, snapshot: snapshot.name });
      await look();
    },
  });
}
