// The overview: the drawing of the pair, how many VMs are protected, and what needs attention.
import { $, draw, el } from './dom.js';
import { findingOf } from './components.js';
import { showDiagram } from './diagram.js';
import { findings, hint, rank, sign } from './parts.js';
import { showVMs } from './vms.js';
import { capital, list, sentence } from './words.js';

const named = 4; // VMs that a row names; the list below has all

/** @param {Status} status */
export function showOverview(status) {
  showDiagram($('#diagram'), status);
  showTally(status.vms);
  showAttention(status);
  showVMs(status);
}

/** @param {VM[]} vms */
function showTally(vms) {
  /** @type {[State, string][]} */
  const tiles = [['ok', 'Protected'], ['warning', 'At risk'], ['failed', 'Down'], ['off', 'Off']];
  const states = vms.map(({ availability = '' }) => ({ protected: 'ok', down: 'failed', off: 'off' }[availability] ?? 'warning'));
  const counts = tiles.map(([state]) => states.filter((s) => s === state).length);
  draw($('#tally'), counts, () => tiles.map(([state, label], i) => el('div', { 'data-state': counts[i] > 0 && state },
    el('dt', {}, counts[i] > 0 && sign(state), label), el('dd', {}, String(counts[i])))));
}

/** @param {Status} status */
function showAttention({ components = [], vms, no_alerts: noAlerts }) {
  const bad = (/** @type {{ state: State }} */ { state }) => state === 'failed' || state === 'warning';
  /** @type {Map<string, VM[]>} VMs with the same problem share a row */
  const alike = new Map();
  for (const vm of vms.filter(bad)) {
    const key = `${vm.state} ${vm.label}`;
    alike.set(key, [...alike.get(key) ?? [], vm]);
  }
  const rows = [...components.filter(bad).map((c) => findingOf(c)), ...[...alike.values()].map(findingOfVMs)].sort((a, b) => rank(a.state) - rank(b.state));
  if (noAlerts) {
    rows.push({ state: 'warning', name: 'Alerts', text: 'Nobody is notified of a failure.', fix: 'Set up mail or a webhook under Settings' });
  }
  draw($('#attention'), rows, () => (rows.length > 0 ? findings(rows) : hint('Nothing needs attention.')));
}

/** @param {VM[]} vms */
function findingOfVMs(vms) {
  const names = vms.slice(0, named).map((vm) => vm.name);
  const [{ state, label, fix }] = vms;
  return {
    state,
    name: list(vms.length > named ? [...names, `${vms.length - named} more`] : names),
    text: sentence(capital(label)),
    fix: vms.every((vm) => vm.fix === fix) ? fix : undefined,
  };
}
