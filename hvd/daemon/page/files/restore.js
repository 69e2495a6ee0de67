// The dialog that restores a backup: as a new VM, or in the place of a stopped one.
import { el } from './dom.js';
import { isOff } from './actions.js';
import { ask } from './api.js';
import { memoryField } from './clone.js';
import { certain, form, nameField } from './dialog.js';
import { lacks } from './gaps.js';
import { fileChooser } from './hostform.js';
import { startJob } from './jobs.js';
import { linkField, preview, previewLines } from './preview.js';
import { MiB, sizeOf } from './size.js';
import { bytes, moment } from './words.js';

/**
 * @param {API.VMBackup} backup
 * @param {VM[]} vms
 * @param {Look} look
 */
export function restore(backup, vms, look) {
  const key = el('textarea', { name: 'key', rows: 2, required: true, autocomplete: 'off', spellcheck: 'false', placeholder: 'AGE-SECRET-KEY-…' });
  const exists = vms.some(({ name }) => name === backup.vm);
  const stopped = vms.filter(isOff).map(({ name }) => name);
  const name = nameField('Name of the new VM', exists ? `${backup.vm.slice(0, 23)}-restored` : backup.vm);
  const place = el('select', { name: 'place' }, el('option', { value: '' }, 'As a new VM'),
    ...stopped.map((vm) => el('option', { value: vm }, `In the place of ${vm}`)));
  place.addEventListener('change', () => {
    name.hidden = place.value !== '';
    name.control?.toggleAttribute('disabled', name.hidden);
  });
  form({
    title: `Restore ${backup.vm}`,
    text: [`Backup: ${moment(backup.time)}, with ${bytes(backup.disk_bytes)} of disks. The restored VM is off until you start it.`,
      lacks(backup),
      backup.left_out && 'A disk that was left out is empty afterwards, unless the VM that is replaced has a disk of that name, which stays as it is.',
      backup.damaged && el('p', { class: 'error' }, 'This backup has failed a verification, so the restore is likely to fail unless it skips the damage.')],
    fields: [
      el('label', {}, 'Restore', place,
        exists && !stopped.includes(backup.vm) && el('span', { class: 'hint' }, `To replace ${backup.vm}, shut it down first.`)),
      name,
      memoryField(),
      backup.damaged && el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'skip' }), 'Restore zeros in the place of damaged blocks, and name them'),
      backup.encrypted && el('label', {}, 'Key', key, el('span', { class: 'hint' }, "The backup is encrypted. Paste the content of its key file; the hosts don't store it.")),
      backup.encrypted && fileChooser(key),
    ],
    yes: 'Restore',
    act: async (f) => {
      const request = { vm: backup.vm, backup: backup.id, name: f.place || f.name, replace: Boolean(f.place), key: f.key };
      const foreseen = await preview({ kind: 'restore', ...request });
      const answer = f.place || foreseen.original ? await confirmed(f.place, backup, foreseen) : {};
      if (!answer) {
        throw new Error('Nothing was changed.');
      }
      await startJob(ask('restoreVM', {}, {
        ...request, disconnected: answer.disconnected ? true : undefined,
        skip_damaged: f.skip ? true : undefined, memory_mib: sizeOf(f.memory, MiB) / MiB || undefined,
      }), look);
    },
  });
}

/**
 * confirmed shows what the restore loses or duplicates. It resolves to the user's choice, or to
 * null for Cancel.
 * @param {string} vm the one that is replaced, or ''
 * @param {API.VMBackup} backup
 * @param {API.Preview} foreseen
 * @returns {Promise<{ disconnected?: string } | null>}
 */
const confirmed = (vm, backup, foreseen) => new Promise((resolve) => {
  const question = vm ? {
    title: `Replace ${vm}?`,
    text: [`The definition and all disks of ${vm} are replaced by backup ${backup.id} of ${backup.vm}, except for disks that it lacks. This can't be undone.`,
      backup.left_out && `Disks that the backup leaves out stay as they are: ${backup.left_out.join(', ')}.`,
      previewLines(foreseen), 'The volume needs room for both until the restore is complete. If it fails, nothing is lost.'],
    fields: [linkField(foreseen), certain(`The current data of ${vm} is no longer needed.`)],
    yes: 'Replace',
    danger: true,
  } : { title: `Restore beside ${foreseen.original}?`, text: [previewLines(foreseen)], fields: [linkField(foreseen)], yes: 'Restore the copy' };
  form({ ...question, act: async (choice) => resolve(choice) }).addEventListener('close', () => resolve(null));
});
