// The events view: the periods in which VMs were down or unprotected, and the event log, newest
// first. Detailed events are shown on request.
import { $, draw, el } from './dom.js';
import { ask } from './api.js';
import { consoleLines, drawPolled, findings, fixLine, hint, sign } from './parts.js';
import { cached, polled } from './polled.js';
import { lasting, span, stamp } from './words.js';

const every = 5000; // ms between requests
const lateness = 60_000; // ms that an event may become known after a newer one
const most = 2000; // events that the two hosts keep
const few = 5; // outages that are shown at first, and events of a VM

let shown = 25;
let allOutages = false;

/** @returns {import('./polled.js').Polled<API.Event[]>} */
const eventLog = () => cached('events', every, newer);

/**
 * newer asks for what isn't known yet, and appends it.
 * @param {API.Event[]} [events]
 * @returns {Promise<API.Event[]>}
 */
async function newer(events = []) {
  const last = events.at(-1);
  if (!last) {
    return ask('listEvents', { pair: true });
  }
  const since = Date.parse(last.at) - lateness;
  const recent = await ask('listEvents', { pair: true, since: new Date(since).toISOString() });
  return [...events.filter((e) => Date.parse(e.at) < since), ...recent].slice(-most);
}

export function showEvents() {
  const log = eventLog();
  const events = log.data ?? [];
  const outages = polled('listOutages', {}, every);
  const since = events[0] ? span(events[0].at, undefined).replace('Since', ' since') : '';
  drawPolled($('#outages'), outages, (/** @type {API.Outage[]} */ list) => (list.length === 0 ? hint(`No VM was down or unprotected${since}.`)
    : findings(list.slice(allOutages ? 0 : -few).reverse().map(outage))), [since, allOutages]);
  $('#more-outages').hidden = allOutages || (outages.data ?? []).length <= few;

  /** @type {string[]} */
  const words = $('#event-filter').value.toLowerCase().split(/\s+/);
  const found = (/** @type {API.Event} */ e) => words.every((word) => `${e.vm} ${e.text} ${e.what}`.toLowerCase().includes(word));
  const wanted = ($('#steps').checked ? events : events.filter(matters)).filter(found);
  listEvents($('#events'), log, wanted.slice(-shown));
  $('#older').hidden = wanted.length <= shown;
}

/**
 * @param {HTMLElement} root
 * @param {string} vm
 */
export function showVMEvents(root, vm) {
  const log = eventLog();
  listEvents(root, log, (log.data ?? []).filter((e) => e.vm === vm).filter(matters).slice(-few));
}

/** @param {string | undefined} importance */
const stateOf = (importance) => (importance === 'outage' ? 'failed' : 'warning');

/** @param {API.Outage} o */
function outage(o) {
  const length = o.from && o.to ? ` (${lasting((Date.parse(o.to) - Date.parse(o.from)) / 1000)})` : '';
  return { state: /** @type {State} */ (stateOf(o.importance)), name: span(o.from, o.to) + length, text: o.text };
}

/**
 * matters says that an event is more than a step in between, and says something that the one
 * before it didn't.
 * @param {API.Event} e
 * @param {number} i
 * @param {API.Event[]} list
 */
function matters(e, i, list) {
  return e.importance !== 'detail' && (i === 0 || e.text === undefined || e.text !== list[i - 1].text);
}

/**
 * @param {HTMLElement} root
 * @param {import('./polled.js').Polled<unknown>} log
 * @param {API.Event[]} events oldest first
 */
function listEvents(root, { data, error }, events) {
  const open = new Set([...root.querySelectorAll('[open] > summary')].map((e) => /** @type {HTMLElement} */ (e).dataset.key));
  const none = error?.message ?? (data ? 'No events.' : 'Loading …');
  draw(root, [events, none], () => (events.length > 0 ? events.map((e) => event(e, open)).reverse() : el('li', {}, hint(none))));
}

/**
 * event is a line that unfolds to its meaning, its fix, and the log message for support.
 * @param {API.Event} e
 * @param {Set<string | undefined>} open those that were unfolded
 */
function event(e, open) {
  const key = `${e.at} ${e.what}`;
  const trouble = e.importance === 'outage' || e.importance === 'risk';
  return el('li', {}, el('details', { open: open.has(key) },
    el('summary', { 'data-key': key }, el('time', { datetime: e.at }, stamp(e.at)), trouble ? sign(stateOf(e.importance)) : el('span', { class: 'sign' }),
      el('span', {}, e.text ?? e.what)),
    el('p', {}, e.meaning, consoleLines(e.values?.lines), fixLine(e.cure),
      el('small', { class: 'line' }, `Log message${e.host ? ` of host ${e.host}` : ''}: `, el('q', {}, e.what), e.from && ` (${e.from} > ${e.role})`))));
}

$('#older').addEventListener('click', () => {
  shown *= 5;
  showEvents();
});
$('#more-outages').addEventListener('click', () => {
  allOutages = true;
  showEvents();
});
$('#steps').addEventListener('change', showEvents);
$('#event-filter').addEventListener('input', showEvents);
