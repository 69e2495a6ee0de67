// A virtual machine from elsewhere: the host looks at its files, a form shows what it gets, and then its disks are copied.
import { ask, reason } from './api.js';
import { field, form, nameField, question } from './dialog.js';
import { el } from './dom.js';
import { logInToESXi, onESXi } from './esxi.js';
import { hardwareFields } from './hardware.js';
import { verdict } from './image.js';
import { startJob } from './jobs.js';
import { free, room } from './room.js';
import { GiB, sized, sizeOf } from './size.js';
import { chooser, read } from './source.js';
import { fields } from './vmfields.js';
import { bytes, capital, sentence } from './words.js';

// Windows gets the local time of this browser.
const local = () => ({ time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone });

/** @param {Look} look */
export function importVM(look) {
  const from = chooser('Files', 'An OVA; an OVF or .vmx together with its disks and manifest (.mf); or one disk: raw, qcow2, VMDK, VHD, VHDX or VDI.', true);
  form({
    title: 'Import VM',
    text: ['Shut it down where it runs now, and export it or copy its folder.',
      'To take it straight from ESXi, give its URL: https://HOST/folder/db/db.vmx?dsName=datastore1'],
    fields: [from.element],
    yes: 'Inspect',
    act: async (_, say, closed) => {
      const source = from.read();
      say('Inspecting …');
      if (source.url && onESXi(source.url)) {
        await logInToESXi(source.url, local(), closed, async (esxi, vm) => settle(esxi, vm, await room(), look));
        return;
      }
      const [found, r] = await Promise.all([read(source, { plan: local() }, say, closed), room()]);
      settle(source, found, r, look);
    },
  });
}

/**
 * settle shows the host's plan, and has the host carry it out with the user's changes.
 * @param {import('./source.js').Source | API.ESXiSource} source
 * @param {Found} found
 * @param {Room} r
 * @param {Look} look
 */
function settle(source, { plan, notes, disks, left_out: left, findings = [], networks = [] }, r, look) {
  const hardware = hardwareFields(plan ?? {});
  const least = disks[0].size_bytes;
  const facts = [
    `It has ${disks.length === 1 ? 'one disk' : `${disks.length} disks`}: ${disks.map((d) => bytes(d.size_bytes)).join(', ')}`,
    ...(left ?? []).map((what) => `Left out: ${what}`),
    ...(notes ?? []).map((note) => capital(note.replace(/[;:] duet .*/, ''))), // the form does what that command would
  ];
  form({
    title: 'Import VM',
    text: [facts.map((fact) => sentence(fact)).join(' '), ...listed(findings), 'files' in source ? 'Keep this page open until the end.' : 'The host fetches it as a job, so you can close this page.'],
    fields: [
      nameField('Name', String(plan?.name || 'imported')),
      field('First disk in GiB', 'size', { ...sized(GiB, least), placeholder: 'as it was' }, free(r)),
      ...networks.map(({ name }, i) => field(`VLAN for the network “${name}”`, `network-${i}`,
        { type: 'number', min: fields.vlan.min, max: fields.vlan.max, placeholder: "the hosts' network" })),
      hardware.element,
      el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'mend' }), 'Fix boot and network problems, where kernel arguments or its old MAC address can'),
    ],
    yes: 'Import',
    act: async ({ name, size, boot, mend, ...rest }, say, closed) => {
      // The VM gets what the form shows. A MAC address that the user hasn't changed may be fixed.
      const patch = { ...hardware.all(), mac: undefined, ...hardware.changes(), boot: boot || 'direct' };
      const vlans = Object.fromEntries(networks.map((n, i) => [n.name, Number(rest[`network-${i}`])]).filter(([, vlan]) => vlan));
      const options = { ...local(), patch, vlans, size_bytes: sizeOf(size, GiB) || least, fix: Boolean(mend) };
      // Another look at the guest may take long, so it is taken only after a change that matters.
      const again = mend || ['boot', 'cmdline', 'disk_bus'].some((key) => key in hardware.changes());
      const planAgain = () => ('files' in source ? read(source, { vm: name, plan: options }, say, closed) : ask('planESXi', {}, { from: source, vm: name, options }));
      await confirm(again ? (await planAgain()).findings ?? [] : findings, closed);
      if (!('files' in source)) {
        return startJob(ask('importESXi', {}, { from: source, vm: name, options }), look);
      }
      try {
        const { filled } = await read(source, { vm: name, create: options }, say, closed);
        return [`${name} is imported.`, ...filled.flatMap(verdict)];
      } catch (failure) {
        const begun = await ask('listDisks').then((all) => all.some((d) => d.vm === name && d.state === 'partial'), () => true);
        const rest = begun ? ` ${name} isn't complete: import the same files under that name to resume, or delete it.` : '';
        throw new Error((closed.aborted ? 'You cancelled the import.' : sentence(reason(failure))) + rest, { cause: failure });
      } finally {
        await look();
      }
    },
  });
}

const stops = (/** @type {API.DiskFinding} */ f) => f.effect === 'no-start';

/**
 * listed shows findings as a list, if there are any.
 * @param {API.DiskFinding[]} findings
 */
function listed(findings) {
  const items = findings.map((f) => el('li', {}, stops(f) && el('b', {}, 'It will not boot: '), `${sentence(f.text)} ${f.cure}`));
  return items.length > 0 ? [el('ul', { class: 'stack' }, ...items)] : [];
}

/**
 * confirm fails unless the guest will boot, or the user wants it copied anyway.
 * @param {API.DiskFinding[]} findings
 * @param {AbortSignal} closed
 */
async function confirm(findings, closed) {
  closed.throwIfAborted();
  const obstacles = findings.filter(stops);
  if (obstacles.length > 0 && !await question({ title: 'The guest will not boot as it is', text: listed(obstacles), yes: 'Copy it anyway', no: 'Back' })) {
    throw new Error('Nothing was imported.');
  }
}
