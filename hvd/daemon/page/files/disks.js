// A VM's disks. They can grow while it runs, and be added and deleted while it is off.
import { draw, el } from './dom.js';
import { actionButtons, isOff } from './actions.js';
import { ask } from './api.js';
import { certain, field, form } from './dialog.js';
import { hint } from './parts.js';
import { polled } from './polled.js';
import { free, room } from './room.js';
import { GiB, sized, sizeOf } from './size.js';
import { bytes, capital } from './words.js';

const every = 2000; // ms between requests

/** @returns {import('./polled.js').Polled<API.Disk[]>} */
export const allDisks = () => polled('listDisks', {}, every);

/**
 * @param {HTMLElement} root
 * @param {VM} vm
 * @param {API.Host} host
 * @param {Look} look
 */
export function showVMDisks(root, vm, host, look) {
  const off = isOff(vm);
  const runs = Boolean(vm.runs_on);
  // The status has names and sizes. Only while a VM is off is there more to know.
  const disks = (off ? allDisks().data?.filter((disk) => disk.vm === vm.name) : undefined) ?? (vm.disks ?? []).map((disk) => ({ ...disk, vm: vm.name }));
  const { key, make } = actionButtons(vm, host, look, ['import', 'cd', 'eject']);
  const leftOut = vm.no_backup ?? [];
  draw(root, [disks, off, runs, key, leftOut], () => [
    el('ul', { class: 'rows' }, ...disks.map((disk) => el('li', {},
      el('span', {}, el('b', {}, diskName(disk)), `, ${bytes(disk.size_bytes)}`, disk.sata && ', SATA', leftOut.includes(disk.name) && ', left out of backups'),
      diskState(disk), (off || runs) && buttons(disk, off && disks.length > 1, runs, look)))),
    el('div', { class: 'buttons operator' },
      disks.length > 1 && el('button', { onclick: () => chooseBackedUp(vm.name, disks, leftOut, look) }, 'Disks in backups'),
      ...off ? [el('button', { onclick: () => addDisk(vm.name, look) }, 'Add disk'), ...make()] : [...make(), hint('Shut the VM down to add, import or delete disks.')]),
  ]);
}

/**
 * @param {API.Disk} disk
 * @param {boolean} deletable
 * @param {boolean} runs
 * @param {Look} look
 */
function buttons(disk, deletable, runs, look) {
  const disabled = Boolean(disk.doing);
  return el('span', { class: 'buttons operator' },
    !disk.cd && el('button', { class: 'quiet', disabled, 'aria-label': `Resize ${disk.name}`, onclick: () => growDisk(disk, runs, look) }, 'Resize'),
    deletable && el('button', { class: 'quiet danger', disabled, 'aria-label': `Delete ${disk.name}`, onclick: () => deleteDisk(disk, look) }, 'Delete'));
}

/** @param {API.Disk} disk */
export const diskName = (disk) => `${disk.name}${disk.cd ? ' (CD)' : ''}`;

/**
 * diskState says what is being done to a disk, or what it lacks.
 * @param {API.Disk} disk
 */
export function diskState({ doing, percent = 0, error, state }) {
  const text = doing ? `${doing}, ${Math.floor(percent)} %` : error ?? { new: 'waits to be zeroed', partial: 'incomplete image' }[state] ?? state;
  return el('span', { class: error || state === 'partial' ? 'trouble' : 'hint' }, capital(text));
}

/**
 * @param {string} vm
 * @param {API.Disk[]} disks
 * @param {string[]} leftOut
 * @param {Look} look
 */
function chooseBackedUp(vm, disks, leftOut, look) {
  form({
    title: `Disks in backups of ${vm}`,
    text: ['A disk that backups leave out is empty in a VM that is restored as a new one. Snapshots and clones have all disks.', 'After a change, the next backup is a full one.'],
    fields: disks.map((disk) => el('label', { class: 'tick' },
      el('input', { type: 'checkbox', name: `disk-${disk.name}`, checked: !leftOut.includes(disk.name) }), `Back up ${diskName(disk)}`)),
    yes: 'Save',
    act: async (ticked) => {
      await ask('changeDefinition', { name: vm }, { no_backup: disks.map(({ name }) => name).filter((name) => !ticked[`disk-${name}`]) });
      await look();
    },
  });
}

/**
 * @param {string} vm
 * @param {Look} look
 */
async function addDisk(vm, look) {
  const r = await room();
  form({
    title: `Add a disk to ${vm}`,
    fields: [field('Name', 'name', { required: true, pattern: '[a-z0-9\\-]{1,32}', autocomplete: 'off', autocapitalize: 'off', autofocus: true }, 'Lower-case letters, digits and hyphens'),
      field('Size in GiB', 'size', { ...sized(GiB), required: true, value: 20 }, free(r))],
    yes: 'Add disk',
    act: async ({ name, size }) => {
      await ask('addDisk', { name: vm, disk: name }, { size_bytes: sizeOf(size, GiB) });
      await look();
    },
  });
}

/**
 * @param {API.Disk} disk
 * @param {boolean} runs
 * @param {Look} look
 */
async function growDisk(disk, runs, look) {
  const r = await room();
  const now = Math.ceil(disk.size_bytes / GiB);
  form({
    title: `Resize disk ${disk.name} of ${disk.vm}`,
    text: ['A disk can only grow, and its data stays.', runs ? 'The VM keeps running.' : 'Extend the file system afterwards: on Linux with growpart and resize2fs.'],
    fields: [field('Size in GiB', 'size', { ...sized(GiB, disk.size_bytes + 1), required: true, value: now + 10, autofocus: true }, `It has ${bytes(disk.size_bytes)} now. ${free(r)}`)],
    yes: 'Resize',
    act: async ({ size }) => {
      await ask('growDisk', { name: disk.vm, disk: disk.name }, { size_bytes: sizeOf(size, GiB) });
      await look();
      return runs ? nextSteps(disk, sizeOf(size, GiB)) : undefined;
    },
  });
}

/**
 * nextSteps says how a running guest gets to use a larger disk.
 * @param {API.Disk} disk
 * @param {number} size bytes
 */
function nextSteps({ name, sata }, size) {
  if (sata) {
    return `Disk ${name} grows to ${bytes(size)}. It is on SATA, so the guest sees that after the VM is stopped and started. Then extend its partition and file system.`;
  }
  const step = (/** @type {string} */ what, /** @type {string[]} */ ...commands) => el('li', {}, what, ...commands.map((c) => el('code', { class: 'line' }, c)));
  return [
    `Disk ${name} grows to ${bytes(size)}. The guest is notified when that is done, and needs no restart. Then, in a Linux guest:`,
    el('ol', { class: 'howto' },
      step('Find the disk and its last partition, such as /dev/vda and 1.', 'lsblk'),
      step('Extend that partition.', 'growpart /dev/vda 1'),
      step('Extend its file system: ext4, XFS or Btrfs.', 'resize2fs /dev/vda1', 'xfs_growfs /', 'btrfs filesystem resize max /')),
  ];
}

/**
 * @param {API.Disk} disk
 * @param {Look} look
 */
function deleteDisk(disk, look) {
  form({
    title: `Delete disk ${disk.name} of ${disk.vm}?`,
    text: [`All that is on it (${bytes(disk.size_bytes)}) is lost. This can't be undone.`],
    fields: [certain(`Nothing on disk ${disk.name} is needed any more.`)],
    yes: 'Delete',
    danger: true,
    act: async () => {
      await ask('deleteDisk', { name: disk.vm, disk: disk.name });
      await look();
    },
  });
}
