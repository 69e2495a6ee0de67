// The storage view: the shared volume, the paths to it, and the virtual disks on it.
import { $, draw, el, say } from './dom.js';
import { ask, reason } from './api.js';
import { componentsOf, listComponents } from './components.js';
import { allDisks, diskName, diskState } from './disks.js';
import { showMirror } from './mirror.js';
import { drawPolled, findings, hint, linkToVM, table } from './parts.js';
import { cached, polled } from './polled.js';
import { planSpool } from './spool.js';
import { bytes, capital, list, moment, sentence, several } from './words.js';

const every = 60_000; // ms between checks of the volume, which send commands to the target

/**
 * @param {Status} status
 * @param {Look} look
 */
export function showStorage(status, look) {
  showMirror(status, look);
  say($('#volume-title'), status.host.on_mirror ? 'Mirrored volume' : 'Shared volume');
  const report = polled('getVolume', {}, every);
  const { size_bytes: size, free_bytes: free = 0, largest_bytes: largest = 0 } = report.data ?? {};
  const volume = [...componentsOf(status, 'volume'), ...componentsOf(status, 'space', '')];
  draw($('#space'), [size, free, largest, volume], () => [
    size !== undefined && el('div', { class: 'figures' }, figure(size - free, 'used'), figure(free, 'free'), figure(largest, 'largest new disk')),
    size !== undefined && el('meter', { max: size, value: size - free, 'aria-label': 'Used space' }),
    listComponents(volume),
  ]);
  draw($('#volume-actions'), [status.spool?.planned_bytes], () => [
    status.spool && el('button', { onclick: () => planSpool(status.spool, look) }, 'Plan backup spool'),
  ]);
  const paths = componentsOf(status, 'path');
  const none = status.host.on_mirror ? 'The volume is on the hosts\' own disks, and needs no paths.' : 'No volume is configured.';
  draw($('#paths'), [paths, none], () => (paths.length > 0 ? listComponents(paths) : hint(none)));
  const { data: snapshots } = cached('all snapshots', every, () => snapshotsOf(status.vms));
  drawPolled($('#all-disks'), allDisks(), (disks) => (disks.length === 0 ? hint('There is no virtual disk.')
    : contents(disks, snapshots)), snapshots);
  drawPolled($('#survey'), report, ({ rows, verdict }) => [el('p', {}, sentence(capital(verdict))), ...folded(rows ?? [])]);
}

/** @typedef {{ known: API.Snapshot[], unknown: string[], why?: string }} Snapshots unknown names VMs */

/**
 * snapshotsOf asks for one VM at a time, since each request reads the volume.
 * @param {VM[]} vms
 */
async function snapshotsOf(vms) {
  /** @type {Snapshots} */
  const all = { known: [], unknown: [] };
  for (const { name } of vms) {
    await ask('listSnapshots', { name }).then((own) => all.known.push(...own ?? []), (failure) => {
      all.unknown.push(name);
      all.why ??= reason(failure);
    });
  }
  return all;
}

/**
 * contents lists what takes the volume's space, and adds it up.
 * @param {API.Disk[]} disks
 * @param {Snapshots | undefined} snapshots
 */
function contents(disks, snapshots) {
  const known = snapshots?.known ?? [];
  const inDisks = disks.reduce((sum, d) => sum + d.size_bytes, 0);
  const inSnapshots = known.reduce((sum, s) => sum + s.disk_bytes, 0);
  return [
    table(['VM', 'Disk', 'Size', 'State'], [...new Set(disks.map((d) => d.vm))].flatMap((vm) => [
      ...disks.filter((d) => d.vm === vm).map((d) => [linkToVM(vm), diskName(d), bytes(d.size_bytes), diskState(d)]),
      ...known.filter((s) => s.vm === vm).map((s) => [linkToVM(vm), `Snapshot ${s.name}`, bytes(s.disk_bytes), moment(s.time)]),
    ])),
    snapshots && hint(`Disks take ${bytes(inDisks)} and snapshots ${bytes(inSnapshots)}: ${bytes(inDisks + inSnapshots)} in all.`),
    snapshots?.why && el('p', { class: 'trouble' }, sentence(`The snapshots of ${list(snapshots.unknown)} are left out: ${snapshots.why}`)),
  ];
}

/**
 * folded shows the rows with trouble, and the others on request.
 * @param {API.ReportRow[]} rows
 */
function folded(rows) {
  const [bad, good] = [rows.filter((row) => row.trouble), rows.filter((row) => !row.trouble)];
  return [
    bad.length > 0 && reportRows(bad),
    good.length > 0 && el('details', { open: Boolean($('#survey details[open]')) },
      el('summary', {}, `${several(good.length, 'check')} passed`), reportRows(good)),
  ];
}

/**
 * @param {number} n bytes
 * @param {string} label
 */
const figure = (n, label) => el('p', { class: 'figure' }, el('b', {}, bytes(n)), el('small', {}, label));

/** @param {API.ReportRow[]} rows */
export const reportRows = (rows) => findings(rows.map(({ name, value, trouble }) => ({
  state: trouble ? 'warning' : 'ok', name, text: trouble ? `${value} – ${trouble}` : value,
})));
