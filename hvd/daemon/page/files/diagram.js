// The drawing of the pair: client network, hosts, cables, storage paths and volume, with a
// mirror's disks and witness.
import { $, draw, el, say } from './dom.js';
import { componentsOf } from './components.js';
import { progressOf } from './mirror.js';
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
  const mirror = host.on_mirror ? status.mirror : undefined;
  const mirrored = mirror ? componentsOf(status, 'mirror') : [];
  const below = mirror ? 'disk' : 'path';
  const volume = [...componentsOf(status, 'volume'), ...componentsOf(status, 'space', ''), ...mirrored];
  const causes = volume.filter((c) => c.state === 'warning' || c.state === 'failed');
  const networks = componentsOf(status, 'network');
  draw(root, [names, status.components, mirror?.disks?.map(diskLines), mirror?.witness, vms.map((vm) => [vm.runs_on, vm.copy_on])], () => [
    // Nothing is known of the network itself but that a host reaches it, or that none does.
    el('a', { class: 'node bar', href: '#/hosts', 'data-state': networks.length > 0 && networks.every((c) => c.state === 'failed') && 'failed' },
      el('b', {}, 'Client network')),
    wires('network', names[0]), el('div'), wires('network', names[1]),
    hostNode(names[0] ?? host.name, status),
    el('div', { class: 'wires across' }, ...componentsOf(status, 'cable').map(wire)),
    names[1] ? hostNode(names[1], status)
      : el('a', { class: 'node absent', href: '#/hosts' }, el('b', {}, 'No second host'), el('small', {}, 'Pair one under Hosts')),
    wires(below, names[0]), el('div'), wires(below, names[1]),
    ...(mirror ? [diskNode(names[0], status), el('div', { class: 'wires across' }, ...mirrored.filter((c) => !c.name).map(wire)), diskNode(names[1], status)] : []),
    el('a', { class: 'node bar', href: '#/storage', 'data-key': 'the volume', 'data-kind': 'volume', 'data-state': worst(volume.map((c) => c.state)) },
      el('b', {}, mirror ? 'Mirrored volume' : 'Shared volume'), badge(worst(volume.map((c) => c.state))),
      ...(causes.length > 0 ? causes : componentsOf(status, 'space', '').filter((c) => !c.name)).map((c) => el('small', {}, capital(c.text))), mirror && el('small', { 'data-load': 'resync' })),
    mirror && witnessNode(mirror.witness, status),
  ]);
  root.classList.toggle('mirrored', Boolean(mirror));
  if (mirror) {
    say($('[data-load=resync]', root), progressOf(mirror));
  }
  // Only the text changes: a click on a node that is redrawn meanwhile would be lost.
  for (const node of root.querySelectorAll('[data-kind=host]')) {
    const load = status.loads?.find((l) => l.host === node.getAttribute('data-host'));
    say($('[data-load=cpu]', node), load ? `CPU load: ${load.cpu_percent} %` : '');
    say($('[data-load=memory]', node), load ? `Memory: ${bytes(load.available_bytes)} of ${bytes(load.memory_bytes)} free` : '');
  }
}

/** A storage path is named by its portal's address, or by its port. */
const isPort = (/** @type {API.Component} */ { kind, name }) => kind === 'path' && name !== undefined && !/[.:]/.test(name);

/**
 * A port carries a portal's path, and would look like a second one: it shows only in trouble. A
 * disk's further warnings are in its node.
 */
const drawn = (/** @type {API.Component} */ c) => (c.kind === 'disk' ? !c.name : !isPort(c) || c.state === 'failed' || c.state === 'warning');

/**
 * @param {API.Component} c
 * @param {number} _
 * @param {API.Component[]} all between the same two nodes
 */
function wire(c, _, all) {
  const portals = all.filter((other) => !isPort(other));
  const path = portals.length > 1 ? `iSCSI ${portals.indexOf(c) + 1}` : 'iSCSI';
  const label = isPort(c) ? c.name : { network: 'Uplink', cable: 'Cable', mirror: 'Mirror', disk: 'Local', path }[c.kind];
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

/** @type {Record<string, string>} */
const diskStates = { paired: 'Current', sole: 'The only current disk', behind: 'Behind', missing: 'Missing' };

/** @param {API.MirrorDisk} disk */
const diskLines = ({ device, state, fault, slow, health, replacement }) => [
  device, fault ? capital(fault) : diskStates[state], slow && 'Slow', health && 'Health warning', replacement && `Being copied to ${replacement}`,
].filter(Boolean);

/**
 * @param {string | undefined} name of its host
 * @param {Status} status
 */
function diskNode(name, status) {
  const disk = status.mirror?.disks?.find((d) => d.host === name);
  const state = worst(componentsOf(status, 'disk', name ?? '').map((c) => c.state));
  return el('a', { class: 'node', href: '#/storage', 'data-key': `disk ${name}`, 'data-kind': 'disk', 'data-host': name, 'data-state': state },
    el('b', {}, 'Disk'), badge(state), ...(disk ? diskLines(disk) : []).map((line) => el('small', {}, line)));
}

/**
 * @param {API.MirrorWitness} witness
 * @param {Status} status
 */
function witnessNode({ address, holder }, status) {
  const state = worst(componentsOf(status, 'witness').map((c) => c.state));
  return el('a', { class: 'node bar', href: '#/storage', 'data-key': 'the witness', 'data-kind': 'witness', 'data-state': state },
    el('b', {}, 'Witness'), badge(state), el('small', {}, address ?? `None: host ${holder} holds the vote`));
}
