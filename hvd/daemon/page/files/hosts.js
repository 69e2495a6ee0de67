// The two hosts, the cable between them and the volume that they share.
import { $, draw, el } from './dom.js';
import { ask } from './api.js';
import { form } from './dialog.js';
import { bytes, list, pageOf, time } from './words.js';
import { lately } from './room.js';
import { newServer } from './netboot.js';
import { pair } from './pairing.js';
import { shutDownHost, shutDownPair } from './power.js';
import { restartHost } from './restart.js';

/**
 * Side is what a host's card says.
 * @typedef {object} Side
 * @property {string} name
 * @property {string} [note]
 * @property {boolean} [drained]
 * @property {string} [trouble]
 * @property {string} [address] of its page, for the other host
 * @property {boolean} up it answers
 * @property {string} [ups] the state of its UPS
 * @property {string[]} runs the VMs that it runs
 * @property {string[]} copies those that it can take over
 */

/**
 * @param {Status} status
 * @param {Look} look
 */
export function showHosts(status, look) {
  const { host, partner, vms } = status;
  const on = (/** @type {string} */ name, /** @type {'runs_on' | 'copy_on'} */ key) => vms.filter((vm) => vm[key] === name).map((vm) => vm.name);
  /** @type {Side[]} */
  const sides = [{
    name: host.name, note: 'this host', up: true, ups: host.ups, drained: host.drained, trouble: host.drained ? '' : host.trouble,
    runs: on(host.name, 'runs_on'), copies: on(host.name, 'copy_on'),
  }];
  if (host.peer) {
    const up = host.session === 'ok';
    const silent = host.session_since ? `Hasn't answered since ${time(host.session_since)}.` : "Doesn't answer.";
    sides.push({
      name: host.peer, up, drained: up && partner?.drained, address: partner?.addresses?.[0],
      trouble: up ? (partner?.drained ? '' : partner?.trouble) : silent,
      runs: on(host.peer, 'runs_on'), copies: on(host.peer, 'copy_on'),
    });
  }
  const heard = (host.heard ?? []).map((h) => h.name);
  const shared = volume(host);
  const facts = { sides, heard, link: cable(host), shared };
  const restart = () => restartHost(host);
  draw($('#hosts'), facts, () => [
    el('ul', { class: 'pair' }, ...sides.map((s, i) => side(s, i === 0 && restart, host, look)), sides.length < 2 && nobody(heard, look)),
    el('dl', { class: 'shared' },
      fact('Cable between them', cable(host), cable(host) === 'connected'),
      fact('Shared volume', shared, host.volume === 'ok')),
    el('p', { class: 'buttons' }, el('button', { class: 'quiet', onclick: newServer }, 'New server'), sides.length > 1 && el('button', { class: 'quiet', onclick: () => pair(look) }, 'Replace or part hosts'),
      sides.length > 1 && el('button', { class: 'quiet', onclick: shutDownPair }, 'Shut down both hosts')),
  ]);
}

/**
 * volume says whether the host reaches the volume, and how much room that has.
 * @param {Host} host
 */
function volume(host) {
  if (host.volume !== 'ok') {
    return host.volume.replace('no volume: ', '');
  }
  const { size_bytes: size, free_bytes: free = 0 } = lately();
  return size ? `reached; ${bytes(free)} of ${bytes(size)} are free` : 'reached';
}

/** @param {Host} host */
function cable(host) {
  if (!host.peer) {
    return 'not in use yet';
  }
  if (host.session !== 'ok') {
    return !host.session || host.session_reason === 'partner-down' ? `no connection: is host ${host.peer} on, and the cable in at both ends?` : host.session ?? '';
  }
  return host.path === 'management' ? 'down; the management network takes its place' : 'connected';
}

/**
 * @param {string} name
 * @param {string} value
 * @param {boolean} good
 */
function fact(name, value, good) {
  return el('div', { 'data-grade': good ? 'ok' : 'missing' }, el('dt', {}, name), el('dd', {}, value));
}

/**
 * side is a host's card. restart is there for this host only.
 * @param {Side} s
 * @param {false | (() => void)} restart
 * @param {Host} host
 * @param {Look} look
 */
function side(s, restart, host, look) {
  const does = [s.runs.length > 0 && `Runs ${list(s.runs)}.`, s.copies.length > 0 && `Can take over ${list(s.copies)} at once.`].filter(Boolean);
  return el('li', { class: 'card', 'data-grade': s.trouble || s.drained ? 'missing' : 'ok' },
    el('h3', {}, el('span', { class: 'sign', 'aria-hidden': 'true' }), `Host ${s.name} `, s.note && el('small', {}, s.note)),
    s.drained && el('p', {}, 'Taken out for maintenance.'),
    s.trouble && el('p', { class: 'trouble' }, s.trouble),
    el('p', {}, does.join(' ') || 'Runs nothing at the moment.'),
    s.ups && el('p', { class: 'hint' }, `UPS: ${s.ups}`),
    el('p', { class: 'buttons' },
      restart && (s.drained
        ? el('button', { onclick: () => bringBack(look) }, 'Bring back')
        : el('button', { class: 'quiet', onclick: () => takeOut(s.name, host.peer, look) }, 'Take out for maintenance')),
      restart && el('button', { class: 'quiet', onclick: restart }, 'Restart'),
      s.up && el('button', { class: 'quiet', onclick: () => shutDownHost(s.name, host) }, 'Shut down'),
      s.address && el('a', { href: pageOf(s.address) }, `Page of host ${s.name}`)));
}

/**
 * @param {string[]} heard
 * @param {Look} look
 */
function nobody(heard, look) {
  return el('li', { class: 'card empty' }, el('h3', {}, 'No second host yet'),
    el('p', {}, 'With a second one, virtual machines go on when a host fails.'),
    heard.length > 0 && el('p', {}, `Host ${list(heard)} is at the cable. Its screen shows a code.`),
    el('p', { class: 'buttons' }, el('button', { class: 'main', onclick: () => pair(look) }, 'Pair with another host')));
}

/**
 * @param {string} name
 * @param {string | undefined} other
 * @param {Look} look
 */
function takeOut(name, other, look) {
  form({
    title: `Take host ${name} out for maintenance?`,
    text: other
      ? [`Its virtual machines move to host ${other}, and go on there without protection until you bring host ${name} back.`,
        'When they have left, you can switch it off. It stays out when it is started again.']
      : ['There is no other host that its virtual machines could move to: shut them down before you switch it off.',
        'None starts here until you bring the host back, also when it is started again.'],
    yes: 'Take out',
    act: async () => {
      const now = await ask('POST', '/v1/host/drain');
      await look();
      return now.stuck;
    },
  });
}

/** @param {Look} look */
function bringBack(look) {
  form({
    title: 'Bring this host back?',
    text: ['Virtual machines get their copy here, and are protected again.'],
    yes: 'Bring back',
    act: async () => { await ask('POST', '/v1/host/undrain'); await look(); },
  });
}
