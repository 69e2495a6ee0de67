// The forms for a mirror whose disks differ: read either copy, keep one, or use an older one.
import { el } from './dom.js';
import { ask, request } from './api.js';
import { certain, field, form } from './dialog.js';
import { lastWrite } from './mirrordisks.js';
import { saveAs } from './save.js';
import { list } from './words.js';

/** @typedef {import('./mirrorforms.js').Action} Action */

/**
 * differences are the ranges in which a scrub has found the disks to differ.
 * @param {API.Mirror} mirror
 */
export const differences = ({ disputed = [], last_scrub: scrub }) => [...disputed, ...scrub?.mismatches ?? []];

/**
 * olderCopies names the hosts that can read something which the leader's disk can't.
 * @param {API.Mirror} mirror
 */
export const olderCopies = ({ unreadable = [] }) => [...new Set(unreadable.flatMap((range) => range.older_copy ?? []))];

/**
 * @param {string} label
 * @param {API.Mirror} mirror
 */
const hostSelect = (label, { disks }) => el('label', {}, label, el('select', { name: 'host', required: true },
  el('option', { value: '' }, 'Choose a host'), ...(disks ?? []).map((d) => el('option', { value: d.host }, `Host ${d.host}, ${lastWrite(d)}`))));

/**
 * diskInputs ask for a VM's disk. Its name must be typed while a waiting volume hides its VMs.
 * @param {API.Mirror} mirror
 * @param {VM[]} vms
 */
function diskInputs(mirror, vms) {
  const differing = differences(mirror).flatMap(({ vm, disk }) => (vm ? `${vm}/${disk}` : []));
  const names = [...new Set([...differing, ...vms.flatMap((vm) => (vm.disks ?? []).map((disk) => `${vm.name}/${disk.name}`))])];
  return names.length === 0 ? field('VM and disk', 'disk', { required: true, pattern: '[^\\/]+\\/[^\\/]+', placeholder: 'db/root', autocapitalize: 'off' })
    : el('label', {}, 'VM and disk', el('select', { name: 'disk' },
      ...names.map((name) => el('option', { value: name }, differing.includes(name) ? `${name} (differs)` : name))));
}

/**
 * @param {API.Mirror} mirror
 * @param {VM[]} vms
 * @returns {Action}
 */
export const downloadCopy = (mirror, vms) => () => form({
  title: "Download one host's copy of a disk",
  text: "You get a raw image of the disk as that host has it, and nothing is changed. Shut the VM down first, or the image isn't consistent.",
  fields: [diskInputs(mirror, vms), hostSelect('Copy', mirror)],
  yes: 'Download',
  act: async ({ disk: chosen, host }, say, closed) => {
    const [name, disk] = chosen.split('/');
    const file = `${name}-${disk}-${host}.img`;
    await saveAs(file, () => request('exportDisk', { name, disk, copy: host }, undefined, closed), say);
    return `${file} is saved.`;
  },
});

/**
 * @param {API.Mirror} mirror
 * @returns {Action}
 */
export const keepCopy = (mirror) => (_, look) => form({
  title: 'Keep one copy',
  text: "Where the scrub found that the disks differ, this host's data overwrites the other's. Duet can't tell which is right: download and check both first.",
  fields: [hostSelect('Copy to keep', mirror), certain('Nobody needs the other copy any more.')],
  yes: 'Keep this copy',
  danger: true,
  act: ({ host }) => ask('keepCopy', {}, { host }).then(look),
});

/**
 * @param {API.Mirror} mirror
 * @returns {Action}
 */
export const useOlderCopy = (mirror) => (_, look) => form({
  title: 'Use the older copy?',
  text: [`The unreadable sectors are filled from a disk of host ${list(olderCopies(mirror))}, which may lack their latest writes. The resync can then continue.`,
    "Note which VM's disk they are in, and check its files afterwards."],
  yes: 'Use older copy',
  danger: true,
  act: () => ask('useOlderCopy', { host: mirror.leader }).then(look),
});
