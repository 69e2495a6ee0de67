// A VM's notes. They are in its definition, which viewers can't read.
import { draw, el } from './dom.js';
import { polled } from './polled.js';

const every = 10_000; // ms between requests

/**
 * @param {HTMLElement} root
 * @param {VM} vm
 */
export function showNotes(root, { name, has_notes: has }) {
  const readable = has && !document.body.classList.contains('viewer');
  /** @type {string} */
  const notes = (readable && polled('getDefinition', { name }, every).data?.notes) || '';
  root.hidden = !notes;
  draw(root, notes, () => [el('h2', {}, 'Notes'), el('p', { class: 'last-lines' }, notes)]);
}
