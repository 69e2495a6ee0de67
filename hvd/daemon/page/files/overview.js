// The overview: the drawing of the pair, how many VMs are protected, and what needs attention.
import { $, draw, el } from './dom.js';
import { findingOf } from './components.js';
import { showDiagram } from './diagram.js';
import { findings, hint, rank, sign } from './parts.js';
import { recall, remember } from './remember.js';
import { showVMs } from './vms.js';
import { capital, list, sentence } from './words.js';

const named = 4; // VMs that a row names; the list below has all

/**
 * @param {Status} status
 * @param {Look} look
 * @param {Settings} [settings] this host's, which a viewer doesn't get
 */
export function showOverview(status, look, settings) {
  showDiagram($('#diagram'), status);
  showTally(status.vms);
  showAttention(status, look, settings);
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

/** @type {typeof showOverview} */
function showAttention({ components = [], vms, host, no_alerts: noAlerts, old_release: oldRelease }, look, settings) {
  const bad = (/** @type {{ state: State }} */ { state }) => state === 'failed' || state === 'warning';
  /** @type {Map<string, VM[]>} VMs with the same problem share a row */
  const alike = new Map();
  for (const vm of vms.filter(bad)) {
    const key = `${vm.state} ${vm.label}`;
    alike.set(key, [...alike.get(key) ?? [], vm]);
  }
  const rows = [...components.filter(bad).map((c) => findingOf(c)), ...[...alike.values()].map(findingOfVMs)].sort((a, b) => rank(a.state) - rank(b.state));
  const elsewhere = `backed up elsewhere ${host.key}`;
  const noBackups = settings && vms.length > 0 && !settings.fields.backup?.at?.length && !recall(elsewhere);
  const dismiss = () => {
    remember(elsewhere, true);
    look();
  };
  draw($('#attention'), [rows, noAlerts, noBackups, oldRelease], () => {
    const all = [...rows,
      ...noAlerts ? [reminder('Alerts', 'Nobody is notified of a failure.', el('a', { class: 'button operator', href: '#/settings/alerts' }, 'Set up alerts'),
        el('span', { class: 'for-viewers' }, 'Ask an operator to set up mail or a webhook.'))] : [],
      ...noBackups ? [reminder('Backups', 'No backups are scheduled.', el('a', { class: 'button', href: '#/backups' }, 'Set up backups'),
        ' ', el('button', { class: 'quiet', onclick: dismiss }, 'I back up another way'))] : [],
      ...oldRelease ? [reminder('Update', sentence(oldRelease), el('a', { class: 'button operator', href: '#/hosts' }, 'Install the newest release'),
        el('span', { class: 'for-viewers' }, 'Ask an operator to install the newest release.'))] : []];
    return all.length > 0 ? findings(all) : hint('Nothing needs attention.');
  });
}

/**
 * reminder is about something that isn't set up or is old, which the status doesn't count as a fault.
 * @param {string} name
 * @param {string} text
 * @param {...import('./dom.js').Child} fix
 */
const reminder = (name, text, ...fix) => ({ state: /** @type {State} */ ('warning'), name, text, fix: el('span', {}, ...fix) });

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
