// What a clone, a rollback or a restore would lose or duplicate, as the host names it.
import { el } from './dom.js';
import { ask } from './api.js';

/** @param {API.PreviewRequest} request */
export const preview = (request) => ask('previewCopy', {}, request);

/** @param {API.Preview} p */
export const previewLines = ({ lines }) => lines && el('ul', {}, ...lines.map((line) => el('li', {}, line)));

/**
 * linkField is the box "disconnected" for a copy whose original exists, or why there is none.
 * @param {API.Preview} p
 */
export function linkField({ original, cannot_disconnect: why }) {
  if (original && why) {
    return el('p', { class: 'error' }, `The copy will be connected to the network of ${original}, since ${why}.`);
  }
  return original && el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'disconnected', checked: true }),
    `Disconnect its network cards, so that it doesn't disturb ${original}`);
}
