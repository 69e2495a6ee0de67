// The forms of a mirror: setup, witness, replacement disk, growth, forced start and move.
import { el } from './dom.js';
import { ask, Failure, reason } from './api.js';
import { certain, field, form, question, tell } from './dialog.js';
import { groups } from './hostfields.js';
import { hostForm } from './hostform.js';
import { startJob } from './jobs.js';
import { adoptionChoice, describe, diskSelect, earlierMirrors } from './mirrordisks.js';
import { GiB, MiB, sized, sizeOf } from './size.js';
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
 * choose asks about the disks that hold data, and returns them all as a request has them.
 * @param {API.LocalDisk[]} disks
 */
async function choose(disks) {
  const used = disks.filter((d) => d.holds).map(describe);
  if (used.length > 0) {
    await confirmErase(used);
  }
  return disks.map(({ host, device, holds }) => ({ host, device, erase: Boolean(holds) }));
}

/**
 * @param {string} text of an input that may be empty
 * @returns {number | undefined} bytes
 */
const optionalSize = (text) => (text ? sizeOf(text, GiB) : undefined);

/**
 * mirrorForm sets a mirror up or adopts an earlier one, for a dialog or the wizard.
 * @param {API.Host} host
 * @param {() => unknown} done
 */
export async function mirrorForm(host, done) {
  const all = await ask('listLocalDisks') ?? [];
  const adoptable = earlierMirrors(all).length > 0;
  const unpaired = 'A mirror needs both hosts: pair them first.';
  if (!host.peer && !adoptable) {
    throw new Error(unpaired);
  }
  const names = host.peer ? [host.name, host.peer].sort() : [];
  const witness = witnessInputs(host);
  const fresh = el('fieldset', { class: 'stack' }, ...names.map((name) => diskSelect(`Disk of host ${name}`, all, name)),
    field('Size in GiB', 'size', { ...sized(GiB, 16 * MiB), placeholder: 'as large as fits' }, 'By default, 0.5 % stays unused, so that a slightly smaller spare disk fits.'));
  return {
    fields: [...adoptable ? adoptionChoice(all, fresh) : [], fresh, ...witness.elements],
    yes: adoptable ? 'Use these disks' : 'Create mirror',
    act: async (/** @type {Fields} */ chosen) => {
      const { volume, size } = chosen;
      if (!volume && !host.peer) {
        throw new Error(unpaired);
      }
      const common = { witness: await witness.read() };
      if (volume) {
        await erasing((erase) => ask('adoptMirror', {}, { ...common, volume, erase_witness: erase }));
      } else {
        const setup = { ...common, bytes: optionalSize(size), disks: await choose(names.map((name) => all[chosen[`disk ${name}`]])) };
        await erasing((erase) => ask('createMirror', {}, { ...setup, erase_witness: erase }));
      }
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
  text: "The whole volume is copied to this disk, which then takes the place of the host's present one. The VMs keep running. If the present disk still works, leave it in until the copy has ended.",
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
  const plan = await ask('planForce', {}, { off: peer })
    .catch((failure) => (failure.code === 'mirror-resyncing' ? ask('planForce', {}, { off: peer, partial: true }) : undefined))
    .catch(() => undefined); // the start itself repeats a refusal
  const partial = plan?.partial;
  form({
    title: `Start the volume without host ${peer}?`,
    text: [`Host ${name} continues with its own disk, without a vote. Writes that only host ${peer} has are lost.`, plan?.text,
      partial && el('p', { class: 'trouble' }, 'This is a last resort: the resync to this disk is unfinished, so file systems and databases on it may be corrupt.'),
      `If host ${peer} still runs, both disks change independently, and you will have to erase one of them.`].filter(Boolean),
    fields: [certain(`Host ${peer} is powered off.`), partial && certain('I accept that the data may be corrupt.')],
    yes: 'Force start',
    danger: true,
    act: () => ask('forceMirror', {}, { off: peer, partial }).then(look),
  });
}

/**
 * @param {API.Mirror} mirror
 * @returns {Action}
 */
export const growMirror = ({ bytes: now = 0, max_bytes: most = 0 }) => (_, look) => form({
  title: 'Grow the volume',
  text: "The VMs keep running, and the new space is free once both disks have zeroed it. The volume can't shrink again.",
  fields: [field('Size in GiB', 'size', { ...sized(GiB, now + 1), placeholder: 'as large as fits' }, `It has ${bytes(now)} now, and there is room for ${bytes(most)}.`)],
  yes: 'Grow',
  act: ({ size }) => ask('growMirror', {}, { bytes: optionalSize(size) }).then(look),
});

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
export const zeroUnreadable = ({ leader, unreadable = [] }) => (_, look) => form({
  title: 'Zero the unreadable sectors?',
  text: unreadable.some((range) => range.older_copy) ? 'Their data is lost. Another disk still has an older copy of it: consider Use older copy first.'
    : "Their data is lost, and the resync can finish. Note which VM's disk they are in: check its files afterwards, and restore those that are damaged.",
  yes: 'Zero sectors',
  danger: true,
  act: () => ask('zeroUnreadable', { host: leader }).then(look),
});
