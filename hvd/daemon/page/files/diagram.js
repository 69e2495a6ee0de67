// The drawing of the pair: client network, hosts, cables, storage paths and volume.
import { $, draw, el, say } from './dom.js';
import { componentsOf } from './components.js';
import { badge, sign, worst } from './parts.js';
import { bytes, capital, several } from './words.js';

/**
 * @param {HTMLElement} root
 * @param {Status} status
 */
export function showDiagram(root, status) {
  const { host, vms } = status;
  const names = [host.name, host.peer].sort(); // the same picture on either host
  const wires = (/** @type {string} */ kind, /** @type {string | undefined} */ of) => el('div', { class: 'wires down' },
    ...(of ? componentsOf(status, kind, of) : []).filter(drawn).map(wire));
  const volume = [...componentsOf(status, 'volume'), ...componentsOf(status, 'space', '')];
  const networks = componentsOf(status, 'network');
  draw(root, [names, status.components, vms.map((vm) => [vm.runs_on, vm.copy_on])], () => [
    // Nothing is known of the network itself but that a host reaches it, or that none does.
    el('a', { class: 'node bar', href: '#/hosts', 'data-state': networks.length > 0 && networks.every((c) => c.state === 'failed') && 'failed' },
      el('b', {}, 'Client network')),
    wires('network', names[0]), el('div'), wires('network', names[1]),
    hostNode(names[0] ?? host.name, status),
    el('div', { class: 'wires across' }, ...componentsOf(status, 'cable').map(wire)),
    names[1] ? hostNode(names[1], status)
      : el('a', { class: 'node absent', href: '#/hosts' }, el('b', {}, 'No second host'), el('small', {}, 'Pair one under Hosts')),
    wires('path', names[0]), el('div'), wires('path', names[1]),
    el('a', { class: 'node bar', href: '#/storage', 'data-key': 'the volume', 'data-kind': 'volume', 'data-state': worst(volume.map((c) => c.state)) },
      el('b', {}, 'Shared volume'), badge(worst(volume.map((c) => c.state))),
      ...componentsOf(status, 'space', '').map((c) => el('small', {}, capital(c.text)))),
  ]);
  // Only the text changes: a click on a node that is redrawn meanwhile would be lost.
  for (const node of root.querySelectorAll('[data-kind=host]')) {
    const load = status.loads?.find((l) => l.host === node.getAttribute('data-host'));
    say($('[data-load=cpu]', node), load ? `CPU load: ${load.cpu_percent} %` : '');
    say($('[data-load=memory]', node), load ? `Memory: ${bytes(load.available_bytes)} of ${bytes(load.memory_bytes)} free` : '');
  }
}

/** A storage path is named by its portal's address, or by its port. */
const isPort = (/** @type {API.Component} */ { kind, name }) => kind === 'path' && name !== undefined && !/[.:]/.test(name);

/** A port carries a portal's path, and would look like a second one: it shows only in trouble. */
const drawn = (/** @type {API.Component} */ c) => !isPort(c) || c.state === 'failed' || c.state === 'warning';

/**
 * @param {API.Component} c
 * @param {number} _
 * @param {API.Component[]} all between the same two nodes
 */
function wire(c, _, all) {
  const portals = all.filter((other) => !isPort(other));
  const path = portals.length > 1 ? `iSCSI ${portals.indexOf(c) + 1}` : 'iSCSI';
  const label = isPort(c) ? c.name : { network: 'Uplink', cable: 'Cable', path }[c.kind];
  return el('div', { class: 'wire', 'data-kind': c.kind, 'data-host': c.host, 'data-state': c.state, title: c.text },
    el('span', {}, sign(c.state), el('span', {}, label)));
}

/**
 * @param {string} name
 * @param {Status} status
 */
function hostNode(name, status) {
  const state = worst(['host', 'ups'].flatMap((kind) => componentsOf(status, kind, name)).map((c) => c.state));
  const count = (/** @type {'runs_on' | 'copy_on'} */ role) => several(status.vms.filter((vm) => vm[role] === name).length, 'VM');
  return el('a', { class: 'node', href: '#/hosts', 'data-key': name, 'data-kind': 'host', 'data-host': name, 'data-state': state },
    el('b', {}, `Host ${name}`), badge(state),
    el('small', {}, `Primary: ${count('runs_on')}`), el('small', {}, `Secondary: ${count('copy_on')}`),
    el('small', { 'data-load': 'cpu' }), el('small', { 'data-load': 'memory' }));
}
