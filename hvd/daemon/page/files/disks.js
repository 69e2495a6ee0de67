// The disks of a virtual machine that is off: add one, make one larger, delete one.
import { draw, el } from './dom.js';
import { ask, reason } from './api.js';
import { certain, field, form, open } from './dialog.js';
import { free, room } from './room.js';
import { bytes } from './words.js';

const GiB = 2 ** 30;
const every = 1000; // ms between questions while the dialog is open

/**
 * openDisks lists the disks until the dialog is closed.
 * @param {string} vm
 * @param {Look} look
 */
export async function openDisks(vm, look) {
  const rows = el('ul', { class: 'rows' });
  const hint = el('p', { class: 'hint' });
  const error = el('p', { class: 'error', role: 'alert' });
  const d = open(`Disks of ${vm}`, rows, hint, error, el('div', { class: 'buttons' },
    el('button', { onclick: () => addDisk(vm, look) }, 'Add a disk'), el('button', { class: 'quiet', onclick: () => d.close() }, 'Close')));
  while (d.isConnected) {
    try {
      /** @type {Disk[]} */
      const disks = (await ask('GET', '/v1/disks')).filter((/** @type {Disk} */ disk) => disk.vm === vm);
      draw(rows, disks, () => disks.map((disk) => row(disk, disks.length > 1, look)));
      hint.textContent = free(await room());
      error.textContent = '';
    } catch (failure) {
      error.textContent = reason(failure);
    }
    await new Promise((resolve) => { setTimeout(resolve, every); });
  }
}

/**
 * @param {Disk} disk
 * @param {boolean} several
 * @param {Look} look
 */
function row(disk, several, look) {
  return el('li', {}, el('span', {}, el('b', {}, disk.name), `${disk.cd ? ' (CD)' : ''}, ${bytes(disk.size_bytes)}`),
    el('span', { class: disk.error ? 'trouble' : 'hint' }, state(disk)),
    !disk.cd && el('button', { class: 'quiet', disabled: Boolean(disk.doing), onclick: () => growDisk(disk, look) }, 'Make larger'),
    several && el('button', { class: 'quiet danger', disabled: Boolean(disk.doing), onclick: () => deleteDisk(disk, look) }, 'Delete …'));
}

/**
 * state says what is done to a disk, or what it lacks.
 * @param {Disk} disk
 */
export function state(disk) {
  if (disk.doing) {
    return `${disk.doing}, ${Math.floor(disk.percent ?? 0)} %`;
  }
  if (disk.error) {
    return disk.error;
  }
  return { new: 'is about to be filled with zeros', partial: 'holds a part of an image only' }[disk.state] ?? '';
}

/**
 * @param {string} vm
 * @param {Look} look
 */
async function addDisk(vm, look) {
  const r = await room();
  form({
    title: `Add a disk to ${vm}`,
    fields: [field('Name', 'name', { required: true, pattern: '[a-z0-9\\-]{1,32}', autocomplete: 'off', autocapitalize: 'off', autofocus: true }, 'Small letters, digits and hyphens'),
      field('Size in GiB', 'size', { type: 'number', min: 1, required: true, value: 20 }, free(r))],
    yes: 'Add',
    act: async ({ name, size }) => {
      await ask('POST', `/v1/vms/${vm}/disks/${name}`, { size_bytes: Number(size) * GiB });
      await look();
    },
  });
}

/**
 * @param {Disk} disk
 * @param {Look} look
 */
async function growDisk(disk, look) {
  const r = await room();
  const now = Math.ceil(disk.size_bytes / GiB);
  form({
    title: `Make disk ${disk.name} of ${disk.vm} larger`,
    text: ['What is on it stays. Let its system use the new room afterwards: with growpart and resize2fs on Linux.'],
    fields: [field('Size in GiB', 'size', { type: 'number', min: now + 1, required: true, value: now + 10, autofocus: true }, `It has ${bytes(disk.size_bytes)} now. ${free(r)}`)],
    yes: 'Make larger',
    act: async ({ size }) => {
      await ask('POST', `/v1/vms/${disk.vm}/disks/${disk.name}/grow`, { size_bytes: Number(size) * GiB });
      await look();
    },
  });
}

/**
 * @param {Disk} disk
 * @param {Look} look
 */
function deleteDisk(disk, look) {
  form({
    title: `Delete disk ${disk.name} of ${disk.vm}?`,
    text: [`All that is on it (${bytes(disk.size_bytes)}) is lost. Nobody can bring it back.`],
    fields: [certain(`Nothing on disk ${disk.name} is needed any more.`)],
    yes: 'Delete',
    danger: true,
    act: async () => {
      await ask('DELETE', `/v1/vms/${disk.vm}/disks/${disk.name}`);
      await look();
    },
  });
}
