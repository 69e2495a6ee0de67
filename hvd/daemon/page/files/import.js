// A virtual machine from elsewhere: the host looks at its files, a form shows what it gets, and then its disks are copied.
import { ask, Failure, reason } from './api.js';
import { field, form } from './dialog.js';
import { el } from './dom.js';
import { hardwareFields } from './hardware.js';
import { verdict } from './image.js';
import { free, room } from './room.js';
import { chooser, diskSize, read } from './source.js';
import { bytes, sentence } from './words.js';

const GiB = 2 ** 30;
const usualMemory = 2048; // MiB, for a VM whose files don't tell
const mostCards = 8;
const every = 500; // ms between tries to delete a VM
const patience = 10_000; // ms until the host must have heard that an image was broken off

/** @param {Look} look */
export function importVM(look) {
  const from = chooser('Files', 'An OVA; an OVF or .vmx together with its disks and manifest (.mf); or one disk: raw, qcow2, VMDK, VHD, VHDX or VDI.', true);
  form({
    title: 'Import VM',
    text: ['Shut it down where it runs now, and export it or copy its folder.'],
    fields: [from.element],
    yes: 'Inspect',
    act: async (_, say, closed) => {
      const source = from.read();
      say('Inspecting …');
      const [found, r, host] = await Promise.all([read(source, {}, say, closed), room(), ask('getHost')]);
      settle(source, found, r, host, look);
    },
  });
}

/**
 * vmName makes a VM's name of what people called it elsewhere, as duet vm import does.
 * @param {string} text
 */
function vmName(text) {
  /** @type {Record<string, string>} */
  const umlauts = { ä: 'ae', ö: 'oe', ü: 'ue', ß: 'ss' };
  const name = text.normalize().toLowerCase().replace(/[äöüß]/g, (c) => umlauts[c]).replace(/[^a-z0-9]+/g, '-').replace(/^-/, '');
  return name.replace(/^(?=[0-9])/, 'vm-').slice(0, 32).replace(/-$/, '');
}

/**
 * differences say what a VM gets, and what not as it was.
 * @param {Found} found
 * @param {Host} host
 */
function differences({ disks, processors = 0, macs = [], uefi, bios, left_out: left = [] }, { max_cpus: most = 1, max_cpus_why: why }) {
  return [
    `It has ${disks.length === 1 ? 'one disk' : `${disks.length} disks`}: ${disks.map((d) => bytes(d.size_bytes)).join(', ')}.`,
    ...left.map((what) => `Left out: ${what}.`),
    uefi ? 'It can start by UEFI, so it gets firmware.' : '',
    bios ? 'It started by a BIOS, so it gets one.' : '',
    processors > most ? `It had ${processors} processors, and has ${most} here: ${why}.` : '',
    macs.length > mostCards ? `It had ${macs.length} network cards, and has the first ${mostCards} here.` : '',
    macs[0] ? "It keeps its MAC address: don't let the old one run on the same network." : "The file has no MAC address, so the VM gets a new one.",
  ].filter(Boolean).join(' ');
}

/**
 * settle shows what the VM gets, and imports it.
 * @param {import('./source.js').Source} source
 * @param {Found} found
 * @param {Room} r
 * @param {Host} host
 * @param {Look} look
 */
function settle(source, found, r, host, look) {
  const file = (source.files[0]?.name ?? new URL(source.url ?? '').pathname).replace(/^.*\//, '').replace(/(\.[^.]*)?\.(gz|xz|zst|bz2)$|\.[^.]*$/i, '');
  const [first = {}, ...more] = (found.macs ?? []).slice(0, mostCards).map((mac) => ({ mac }));
  const cpus = Math.min(found.processors ?? 1, host.max_cpus ?? 1);
  const boot = (found.uefi && 'firmware') || (found.bios && 'bios') || '';
  const hardware = hardwareFields({ boot, cpus, ...first, more_nics: more });
  const least = found.disks[0].size_bytes;
  form({
    title: 'Import VM',
    text: [differences(found, host), 'Keep this page open until the end.'],
    fields: [
      field('Name', 'name', { required: true, pattern: '[a-z][a-z0-9\\-]{0,31}', autocomplete: 'off', value: vmName(found.name ?? '') || vmName(file) }, 'Lower-case letters, digits and hyphens'),
      field('Memory in MiB', 'memory', { type: 'number', min: 32, required: true, value: found.memory_mib ?? usualMemory }),
      field('First disk in GiB', 'size', { type: 'number', min: Math.ceil(least / GiB), placeholder: 'as it was' }, free(r)),
      hardware.element,
      el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'mend' }), 'Fix boot and network problems, where kernel arguments or its old MAC address can'),
    ],
    yes: 'Import',
    act: async ({ name, memory, size, mend }, say, closed) => {
      const disks = found.disks.map((d, i) => ({
        name: i === 0 ? 'root' : `disk${i + 1}`,
        size_bytes: diskSize(Math.max(d.size_bytes, i === 0 ? Number(size) * GiB : 0)),
        state: d.empty ? undefined : 'to-import', // so that it can't start without its image
      }));
      await ask('createVM', {}, { name, memory_mib: Number(memory), disks, ...hardware.all() }).catch((failure) => {
        throw failure.code === 'older-partner' ? new Error(`${sentence(reason(failure))} Or let it boot directly, in lockstep, with one plain network card.`) : failure;
      });
      try {
        const { filled } = await read(source, { vm: name, disks: disks.map((d) => d.name) }, say, closed);
        for (const finding of mend ? filled.flatMap((d) => d.findings ?? []) : []) {
          finding.cure = await mended(name, finding);
        }
        return [`${name} is imported.`, ...filled.flatMap(verdict)];
      } catch (failure) {
        const why = closed.aborted ? 'You cancelled the import.' : sentence(reason(failure));
        throw new Error(`${why} ${await undo(name)}`, { cause: failure });
      } finally {
        await look();
      }
    },
  });
}

/**
 * mended cures a finding by the VM's definition, if that is all it takes, and returns what is to be said of its cure. It never fails.
 * @param {string} vm
 * @param {NonNullable<Disk['findings']>[number]} finding
 */
async function mended(vm, { mend, cure }) {
  return !mend ? cure : ask('changeDefinition', { name: vm }, mend).then(
    () => `Fixed: ${Object.entries(mend).map(([key, value]) => `${key}="${value}"`).join(' ')}.${mend.mac ? ' Leave the old server off.' : ''}`,
    (failure) => `The fix failed. ${sentence(reason(failure))} ${cure}`);
}

/**
 * undo removes a VM whose import has failed, so that the next try finds its name and its room free. It says what is left.
 * @param {string} vm
 */
async function undo(vm) {
  for (const until = Date.now() + patience; Date.now() < until; await new Promise((resolve) => { setTimeout(resolve, every); })) {
    try {
      const disks = await ask('listDisks');
      if (!disks.some((disk) => disk.vm === vm && disk.state === 'partial')) {
        return `All images had arrived, though: ${vm} is there.`;
      }
      await ask('deleteVM', { name: vm });
      return `Nothing of ${vm} is left.`;
    } catch (failure) {
      if (!(failure instanceof Failure) || failure.status !== 409) { // else the host still copies
        break;
      }
    }
  }
  return `${vm} isn't complete: delete it and import it again, or resume with duet vm import.`;
}
