// The hosts view: a card for each host, and what only the host that serves the web UI can show.
import { $, draw, el } from './dom.js';
import { showCare } from './care.js';
import { showCheck } from './check.js';
import { componentsOf, listComponents } from './components.js';
import { enterMaintenance, exitMaintenance, restartHost } from './maintenance.js';
import { newServer, showLocalDisks } from './netboot.js';
import { pair, unpair } from './pairing.js';
import { badge, facts, worst } from './parts.js';
import { shutDownHost, shutDownPair } from './power.js';
import { showUpdate } from './update.js';
import { lasting, list, pageOf, several } from './words.js';

const named = 6; // VMs that a card names; more are counted

/**
 * @param {Status} status
 * @param {Look} look
 * @param {Settings} [settings] this host's, which a viewer doesn't get
 */
export function showHosts(status, look, settings) {
  const { host, partner, vms, components } = status;
  const addresses = settings?.addresses ?? [location.hostname];
  const heard = (host.heard ?? []).map((h) => h.name);
  const key = [host.name, host.peer, host.version, host.drained, host.session, heard, partner?.version, partner?.addresses, partner?.drained,
    addresses, uptimeOf(host.name, status), uptimeOf(host.peer, status), components, vms.map((vm) => [vm.name, vm.runs_on, vm.copy_on])];
  draw($('#hosts'), key, () => [card(host.name, addresses, status, look),
    host.peer ? card(host.peer, partner?.addresses ?? [], status, look) : noPartner(heard, look)]);
  draw($('#pair-actions'), [host.name, host.peer], () => [
    el('button', { onclick: newServer }, 'Network-boot a new server'),
    host.peer && el('button', { onclick: () => pair(look) }, 'Replace partner'),
    host.peer && el('button', { class: 'danger', onclick: () => unpair(host, look) }, 'Unpair'),
    host.peer && el('button', { class: 'danger', onclick: shutDownPair }, 'Shut down both hosts'),
  ]);
  showCheck();
  showUpdate(host, look);
  showCare(host);
  showLocalDisks(look);
}

/** @type {(name: string | undefined, status: Status) => string} */
function uptimeOf(name, { loads }) {
  const seconds = loads?.find((load) => load.host === name)?.uptime_seconds;
  return seconds ? lasting(seconds) : '';
}

/**
 * @param {string} name
 * @param {string[]} addresses
 * @param {Status} status
 * @param {Look} look
 */
function card(name, addresses, status, look) {
  const { host, partner, vms, components = [] } = status;
  const own = name === host.name;
  const up = own || host.session === 'ok';
  const { version, drained } = (own ? host : partner) ?? {};
  const address = !own && addresses[0];
  const role = (/** @type {'runs_on' | 'copy_on'} */ key) => {
    const names = vms.filter((vm) => vm[key] === name).map((vm) => vm.name);
    return names.length > named ? several(names.length, 'VM') : list(names) || 'no VM';
  };
  const parts = [...components.filter((c) => c.host === name), ...componentsOf(status, 'cable', '')];
  return el('li', { class: 'card', 'data-host': name },
    el('div', { class: 'title' }, el('h2', {}, `Host ${name} `, own && el('small', {}, 'serves this web UI')),
      badge(worst(componentsOf(status, 'host', name).map((c) => c.state)), up && drained ? 'Maintenance mode' : undefined)),
    el('dl', { class: 'facts' }, ...facts([['Address', addresses.join(', ')], ['Uptime', uptimeOf(name, status)],
      ['Version', version], ['Primary of', role('runs_on')], ['Secondary of', role('copy_on')]])),
    // Of a host that doesn't answer, nothing else is known.
    listComponents(parts.filter((c) => up || c.state !== 'unknown'), false),
    el('div', { class: 'buttons' },
      up && el('button', { class: 'operator', onclick: () => (drained ? exitMaintenance : enterMaintenance)(name, host, look) },
        `${drained ? 'Exit' : 'Enter'} maintenance mode`),
      up && el('button', { class: 'operator', onclick: () => restartHost(name, host) }, 'Restart host'),
      address && el('a', { class: 'button', href: pageOf(address) }, `Open the web UI of host ${name}`),
      up && el('button', { class: 'operator danger', onclick: () => shutDownHost(name, host) }, 'Shut down host')));
}

/**
 * @param {string[]} heard
 * @param {Look} look
 */
function noPartner(heard, look) {
  return el('li', { class: 'card absent' }, el('h2', {}, 'No second host yet'),
    el('p', {}, 'With a second host, VMs keep running when one host fails.'),
    heard.length > 0 && el('p', {}, `Host ${list(heard)} is on the direct cable. Its screen shows a pairing code.`),
    el('div', { class: 'buttons operator' }, el('button', { class: 'main', onclick: () => pair(look) }, 'Pair with another host')));
}
