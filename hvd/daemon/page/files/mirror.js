// The mirror in the storage view: its disks, its witness, and what can be done with them.
import { $, draw, el, say } from './dom.js';
import { componentsOf, listComponents } from './components.js';
import { changeWitness, createMirror, forceMirror, moveVolume, replaceDisk, scrub, zeroUnreadable } from './mirrorforms.js';
import { hint } from './parts.js';
import { timeLeft } from './words.js';

/** @param {API.MirrorProgress} progress */
const partDone = ({ bytes, left_bytes: left }) => (bytes > 0 ? 1 - left / bytes : 0);

/**
 * progressOf says how far a resync or scrub is, or nothing.
 * @param {API.Mirror} mirror
 */
export function progressOf(mirror) {
  const p = mirror.resync ?? mirror.scrub;
  return p ? `${mirror.resync ? 'Resync' : 'Scrub'}: ${Math.floor(100 * partDone(p))} %${p.left_seconds ? `, ${timeLeft(p.left_seconds)}` : ''}` : '';
}

/**
 * @param {Status} status
 * @param {Look} look
 */
export function showMirror(status, look) {
  const { host, mirror } = status;
  const parts = ['mirror', 'disk', 'witness'].flatMap((kind) => componentsOf(status, kind));
  draw($('#mirror'), [Boolean(mirror), parts], () => (mirror ? listComponents(parts)
    : hint('None. The hosts can keep the volume on their own disks, so that no VM depends on an iSCSI target.')));
  const running = mirror?.resync ?? mirror?.scrub;
  $('#mirror-progress').hidden = !running;
  if (mirror && running) {
    $('#mirror-progress progress').value = partDone(running);
    say($('#mirror-progress small'), progressOf(mirror));
  }
  const button = (/** @type {string} */ label, /** @type {import('./mirrorforms.js').Action} */ act) => el('button',
    { class: act === forceMirror && 'danger', onclick: () => act(host, look) }, label);
  draw($('#mirror-actions'), [host.name, host.peer, host.on_mirror, mirror?.state, mirror?.leader, mirror?.unreadable], () => (!mirror ? button('Set up mirror', createMirror) : [
    mirror.state === 'waiting' && button('Force start', forceMirror),
    mirror.unreadable && button('Zero unreadable sectors', zeroUnreadable(mirror)),
    button('Change witness', changeWitness),
    button('Replace disk', replaceDisk),
    mirror.state === 'mirrored' && button('Scrub', scrub),
    button(host.on_mirror ? 'Move to an iSCSI target' : 'Move to the mirror', moveVolume),
  ]));
}
