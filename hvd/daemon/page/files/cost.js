// What protection costs a VM: the delay that it adds to an answer, its parts, and what shortens it.
import { el } from './dom.js';
import { drawPolled, hint } from './parts.js';
import { polled } from './polled.js';
import { capital, milliseconds, sentence, several } from './words.js';

const every = 5000; // ms between requests

/**
 * @param {HTMLElement} root
 * @param {string} vm
 */
export function showCost(root, vm) {
  drawPolled(root, polled('getCost', { name: vm }, every), (/** @type {API.Cost} */ cost) => {
    const note = cost.note && hint(sentence(cost.note.startsWith(vm) ? cost.note : capital(cost.note)));
    if (cost.samples === 0) {
      return note || hint('There are no measurements yet.');
    }
    const advice = cost.advice ?? [];
    return [
      el('div', { class: 'figures' }, figure(cost.median_ms, 'median'), figure(cost.p99_ms, '99th percentile'),
        hint(`Delay added to an answer, measured over ${several(cost.samples, 'answer')}.`)),
      note,
      ...parts(cost.parts ?? []),
      cost.volume_p99_ms > 0 && hint(`With or without protection, answers also wait for the volume: median ${milliseconds(cost.volume_median_ms)}, `
        + `99th percentile ${milliseconds(cost.volume_p99_ms)}.`),
      el('h3', {}, 'What would shorten it'),
      advice.length === 0 ? hint('No change would shorten it by much.')
        : el('ul', { class: 'advice' }, ...advice.map((line) => el('li', {}, sentence(capital(line))))),
    ];
  });
}

/**
 * @param {number} ms
 * @param {string} label
 */
const figure = (ms, label) => el('p', { class: 'figure' }, el('b', {}, milliseconds(ms)), el('small', {}, label));

/** @param {NonNullable<API.Cost['parts']>} list */
function parts(list) {
  const sum = list.reduce((ms, part) => ms + part.ms, 0);
  return sum === 0 ? [] : [
    el('h3', {}, 'What it consists of'),
    el('ul', { class: 'parts' }, ...list.map(({ label, ms }) => el('li', {}, capital(label),
      el('meter', { max: sum, value: ms, 'aria-label': `Share of ${label}` }), el('b', {}, milliseconds(ms))))),
  ];
}
