// The forms of a mirror: its setup, the witness, a replacement disk, a forced start and the move.
import { el } from './dom.js';
import { ask, Failure, reason } from './api.js';
import { certain, form, question, tell } from './dialog.js';
import { groups } from './hostfields.js';
import { hostForm } from './hostform.js';
import { startJob } from './jobs.js';
import { bytes, capital, list, sentence } from './words.js';

/** @typedef {import('./hostfields.js').Field} Field */

/** @type {Field[]} */
const witnessFields = [
  {
    path: 'kind',
    label: 'Witness',
    kind: 'choice',
    empty: 'A computer that runs duet witness',
    choices: { lun: 'A small LUN on a NAS', none: 'None' },
    hint: 'It decides which disk continues when a host fails. It must not run on this pair.',
  },
  { path: 'witness.address', label: 'Address of the witness', hint: "An IP address, with a port if it isn't 7444.", when: (kind) => !kind },
  { path: 'witness.code', label: 'Code', secret: true, hint: 'As duet witness prints it.', when: (kind) => !kind },
  ...groups.volume.fields.map((f) => ({ ...f, path: f.path.replace('volume', 'witness.lun'), when: (/** @type {string} */ kind) => kind === 'lun' })),
];

/** @param {Field[]} fields */
const blankForm = (fields) => hostForm(fields, { host: '', fields: {}, secrets: [], shared: [], ports: [], addresses: [] });

/**
 * findUnit fills in the target and LUN of a portal that offers only one.
 * @param {Fields} unit
 * @returns {Promise<any>}
 */
async function findUnit(unit = {}) {
  if (unit.target) {
    return unit;
  }
  const found = await ask('discoverUnits', {}, unit) ?? [];
  if (found.length !== 1) {
    throw new Error(`Enter a target name and LUN. ${unit.portal} offers ${list(found.map((u) => `LUN ${u.lun} of ${u.target}`)) || 'none'}.`);
  }
  return { ...unit, target: found[0].target, lun: found[0].lun };
}

/**
 * witnessInputs returns the inputs, and a function for the witness in them: undefined is none.
 * @param {API.Host} host
 */
function witnessInputs({ name, peer = name }) {
  const inputs = blankForm(witnessFields);
  const warning = el('p', { class: 'trouble', hidden: true },
    `Without a witness the pair is not fault-tolerant: if host ${[name, peer].sort()[0]} dies, all VMs stall until somebody forces a start.`);
  inputs.element.addEventListener('input', () => { warning.hidden = inputs.patch().kind !== 'none'; });
  const read = async () => {
    const { kind, witness } = inputs.patch();
    if (kind !== 'none' && !witness) {
      throw new Error('Enter the address of the witness, or choose None.');
    }
    return kind === 'lun' ? { lun: await findUnit(witness.lun) } : witness;
  };
  return { elements: [inputs.element, warning], read };
}

/** @param {string[]} what holds data */
async function confirmErase(what) {
  if (!await question({ title: 'Erase this data?', text: what, fields: [certain('Nobody needs this data any more.')], yes: 'Erase', danger: true })) {
    throw new Error('Nothing was changed.');
  }
}

/**
 * erasing makes a request. If that is refused since it would erase data, it asks and repeats it.
 * @template T
 * @param {(erase: boolean) => Promise<T>} send
 */
const erasing = (send) => send(false).catch(async (failure) => {
  if (!(failure instanceof Failure) || !['holds-data', 'witness-holds-data'].includes(failure.code ?? '')) {
    throw failure;
  }
  await confirmErase([sentence(capital(failure.message))]);
  return send(true);
});

/**
 * diskSelect offers disks by their index in all. None is chosen in advance, and no boot disk offered.
 * @param {string} label
 * @param {API.LocalDisk[]} all
 * @param {string} [host] only its disks
 */
function diskSelect(label, all, host) {
  const options = all.flatMap((d, i) => (d.boot || (host && d.host !== host) ? [] : el('option', { value: i },
    [host ? d.device : `Host ${d.host}: ${d.device}`, bytes(d.bytes), d.holds ? `holds ${d.holds}` : 'blank', d.model, d.serial].filter(Boolean).join(', '))));
  return el('label', {}, label, el('select', { name: `disk ${host ?? ''}`.trim(), required: true },
    el('option', { value: '' }, options.length > 0 ? 'Choose a disk' : 'None found besides the boot disk'), ...options));
}

/**
 * choose asks about the disks that hold data, and returns them all as a request has them.
 * @param {API.LocalDisk[]} disks
 */
async function choose(disks) {
  const used = disks.filter((d) => d.holds).map((d) => `${d.device} of host ${d.host} (${[d.model, bytes(d.bytes)].filter(Boolean).join(', ')}) holds ${d.holds}.`);
  if (used.length > 0) {
    await confirmErase(used);
  }
  return disks.map(({ host, device, holds }) => ({ host, device, erase: Boolean(holds) }));
}

/**
 * mirrorForm is the form that sets a mirror up, for a dialog or the wizard.
 * @param {API.Host} host
 * @param {() => unknown} done
 */
export async function mirrorForm(host, done) {
  if (!host.peer) {
    throw new Error('A mirror needs both hosts: pair them first.');
  }
  const all = await ask('listLocalDisks') ?? [];
  const names = [host.name, host.peer].sort();
  const witness = witnessInputs(host);
  return {
    fields: [...names.map((name) => diskSelect(`Disk of host ${name}`, all, name)), ...witness.elements],
    yes: 'Create mirror',
    act: async (/** @type {Fields} */ chosen) => {
      const setup = { witness: await witness.read(), disks: await choose(names.map((name) => all[chosen[`disk ${name}`]])) };
      await erasing((erase) => ask('createMirror', {}, { ...setup, erase_witness: erase }));
      await done();
    },
  };
}

/** @typedef {(host: API.Host, look: Look) => unknown} Action */

/** @type {Action} */
export const createMirror = (host, look) => mirrorForm(host, look).then(
  (f) => form({ title: 'Set up a mirror', text: 'An existing volume stays in use until you move it to the mirror.', ...f }),
  (failure) => tell('Set up a mirror', reason(failure)));

/** @type {Action} */
export function changeWitness(host, look) {
  const inputs = witnessInputs(host);
  return form({
    title: 'Change the witness',
    text: "The VMs keep running, and the old witness isn't needed.",
    fields: inputs.elements,
    yes: 'Save',
    act: async () => {
      const witness = await inputs.read();
      await erasing((erase) => ask('setWitness', {}, { witness, erase }));
      await look();
    },
  });
}

/** @type {Action} */
export const replaceDisk = (_, look) => ask('listLocalDisks').then((all) => form({
  title: 'Replace a disk',
  text: "The host uses this disk instead of its present one, and copies the whole volume from its partner's. The VMs keep running.",
  fields: [diskSelect('New disk', all ?? [])],
  yes: 'Replace',
  act: async ({ disk }) => {
    const [chosen] = await choose([(all ?? [])[disk]]);
    await ask('replaceMirrorDisk', { host: chosen.host }, chosen);
    await look();
  },
}), (failure) => tell('Replace a disk', reason(failure)));

/** @type {Action} */
export const scrub = (_, look) => form({
  title: 'Scrub the mirror?',
  text: 'Both disks are read and compared while the VMs run. The hosts also do that monthly.',
  yes: 'Scrub',
  act: () => ask('scrubMirror').then(look),
});

/**
 * @param {API.Host} host
 * @param {Look} look
 */
export async function forceMirror({ name, peer = '' }, look) {
  const plan = await ask('planForce', {}, { off: peer }).then(({ text }) => [text], () => []); // the start itself repeats a refusal
  form({
    title: `Start the volume without host ${peer}?`,
    text: [`Host ${name} continues with its own disk, without a vote. Writes that only host ${peer} has are lost.`, ...plan,
      `If host ${peer} still runs, both disks change independently, and you will have to erase one of them.`],
    fields: [certain(`Host ${peer} is powered off.`)],
    yes: 'Force start',
    danger: true,
    act: () => ask('forceMirror', {}, { off: peer }).then(look),
  });
}

/** @type {Action} */
export function moveVolume({ on_mirror: back }, look) {
  const inputs = back && blankForm(groups.volume.fields);
  return form({
    title: back ? 'Move the volume to an iSCSI target' : 'Move the volume to the mirror',
    text: 'All VMs must be off. The volume is copied, and then both hosts use the new one.',
    fields: [inputs && inputs.element],
    yes: 'Move',
    act: async () => {
      const to = inputs ? await findUnit(inputs.patch().volume) : undefined;
      await startJob(erasing((erase) => ask('moveVolume', {}, { to, erase })), look);
    },
  });
}

/**
 * @param {API.Mirror} mirror
 * @returns {Action}
 */
export const zeroUnreadable = ({ leader }) => (_, look) => form({
  title: 'Zero the unreadable sectors?',
  text: "Their data is lost, and the resync can finish. Note which VM's disk they are in: check its files afterwards, and restore those that are damaged.",
  yes: 'Zero sectors',
  danger: true,
  act: () => ask('zeroUnreadable', { host: leader }).then(look),
});
