// The mirror in the storage view: its disks, its witness, and what can be done with them.
import { $, draw, el, say } from './dom.js';
import { componentsOf, listComponents } from './components.js';
import { differences, downloadCopy, keepCopy, olderCopies, useOlderCopy } from './mirrorcopies.js';
import { changeWitness, createMirror, forceMirror, growMirror, moveVolume, replaceDisk, scrub, zeroUnreadable } from './mirrorforms.js';
import { hint } from './parts.js';
import { timeLeft } from './words.js';

/** @param {API.MirrorProgress} progress */
const partDone = ({ bytes, left_bytes: left }) => (bytes > 0 ? 1 - left / bytes : 0);

/** @param {API.Mirror} mirror */
const running = ({ resync, growth, scrub: scrubbing }) => resync ?? growth ?? scrubbing;

/**
 * progressOf says how far a resync, growth or scrub is, or nothing.
 * @param {API.Mirror} mirror
 */
export function progressOf(mirror) {
  const p = running(mirror);
  const copy = mirror.disks?.some((d) => d.replacement) ? 'Copy to the new disk' : 'Resync';
  const what = (mirror.resync && copy) || (mirror.growth ? 'Growth' : 'Scrub');
  return p ? `${what}: ${Math.floor(100 * partDone(p))} %${p.left_seconds ? `, ${timeLeft(p.left_seconds)}` : ''}` : '';
}

/**
 * actionsOf returns what can be done with a mirror now, by the label of its button.
 * @param {API.Mirror} mirror
 * @param {Status} status
 * @returns {Record<string, import('./mirrorforms.js').Action | false>}
 */
export function actionsOf(mirror, { host, vms }) {
  const differs = differences(mirror).length > 0;
  return {
    'Force start': mirror.state === 'waiting' && forceMirror,
    'Download a copy': (differs || ['conflict', 'waiting'].includes(mirror.state)) && downloadCopy(mirror, vms),
    'Keep one copy': differs && !mirror.last_scrub?.kept && keepCopy(mirror),
    'Use older copy': olderCopies(mirror).length > 0 && useOlderCopy(mirror),
    'Zero unreadable sectors': Boolean(mirror.unreadable) && zeroUnreadable(mirror),
    Grow: Boolean(mirror.max_bytes) && !mirror.growth && growMirror(mirror),
    'Change witness': changeWitness,
    'Replace disk': replaceDisk,
    Scrub: mirror.state === 'mirrored' && scrub,
    [host.on_mirror ? 'Move to an iSCSI target' : 'Move to the mirror']: moveVolume,
  };
}

/**
 * A button looks its action up at the click. Last writes change all the time, and a click on a
 * button that is redrawn for them would be lost.
 * @type {Record<string, import('./mirrorforms.js').Action | false>}
 */
let actions = {};

/**
 * @param {Status} status
 * @param {Look} look
 */
export function showMirror(status, look) {
  const { host, mirror } = status;
  const parts = ['mirror', 'disk', 'witness'].flatMap((kind) => componentsOf(status, kind));
  draw($('#mirror'), [Boolean(mirror), parts], () => (mirror ? listComponents(parts)
    : hint('None. The hosts can keep the volume on their own disks, so that no VM depends on an iSCSI target.')));
  const card = $('#mirror').closest('section');
  if (Boolean(host.on_mirror) === Boolean(card.previousElementSibling)) { // A mirror in use comes first.
    card.parentElement[host.on_mirror ? 'prepend' : 'append'](card);
  }
  const progress = mirror && running(mirror);
  $('#mirror-progress').hidden = !progress;
  if (mirror && progress) {
    $('#mirror-progress progress').value = partDone(progress);
    say($('#mirror-progress small'), progressOf(mirror));
  }
  actions = mirror ? actionsOf(mirror, status) : { 'Set up mirror': createMirror };
  const labels = Object.keys(actions).filter((label) => actions[label]);
  draw($('#mirror-actions'), [host.name, host.peer, labels], () => labels.map((label) => el('button',
    { class: actions[label] === forceMirror && 'danger', onclick: () => (actions[label] || undefined)?.(host, look) }, label)));
}
