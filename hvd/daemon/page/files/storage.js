// The storage view: the shared volume, the paths to it, and the virtual disks on it.
import { $, draw, el } from './dom.js';
import { componentsOf, listComponents } from './components.js';
import { allDisks, diskName, diskState } from './disks.js';
import { showMirror } from './mirror.js';
import { drawPolled, findings, hint, linkToVM, table } from './parts.js';
import { polled } from './polled.js';
import { planSpool } from './spool.js';
import { bytes, capital, sentence, several } from './words.js';

const every = 60_000; // ms between checks of the volume, which send commands to the target

/**
 * @param {Status} status
 * @param {Look} look
 */
export function showStorage(status, look) {
  showMirror(status, look);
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
  drawPolled($('#all-disks'), allDisks(), (disks) => (disks.length === 0 ? hint('There is no virtual disk.')
    : table(['VM', 'Disk', 'Size', 'State'], disks.map((d) => [linkToVM(d.vm), diskName(d), bytes(d.size_bytes), diskState(d)]))));
  drawPolled($('#survey'), report, ({ rows, verdict }) => [el('p', {}, sentence(capital(verdict))), ...folded(rows ?? [])]);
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
