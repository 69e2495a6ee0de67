// Alerts: those that are active or were resolved, and how their delivery goes.
import { $, el } from './dom.js';
import { ask } from './api.js';
import { form } from './dialog.js';
import { badge, drawPolled, findings, hint, table } from './parts.js';
import { polled } from './polled.js';
import { capital, sentence, several, span } from './words.js';

const every = 3000; // ms between requests

/** @returns {import('./polled.js').Polled<API.Alerts>} */
const alerts = () => polled('listAlerts', {}, every);

const unsent = 'No channel is configured, so nobody is notified of a failure.';

export function showAlerts() {
  const card = (/** @type {string} */ title, /** @type {API.Alert[] | null} */ list, /** @type {string} */ none) => el('section', { class: 'card' },
    el('h2', {}, title), list?.length ? findings(list.map(row)) : hint(none),
    ...list?.some(({ reason, until }) => reason === 'writes-in-doubt' && !until)
      ? [el('button', { class: 'operator', onclick: acknowledge }, 'Acknowledge write errors')] : []);
  drawPolled($('#alerts'), alerts(), ({ active, resolved, channels }) => [
    card('Active alerts', active, 'No alert is active.'),
    card('Resolved alerts', resolved, 'No alert was resolved recently.'),
    el('section', { class: 'card' }, el('div', { class: 'title' }, el('h2', {}, 'Delivery'),
      el('a', { class: 'operator', href: '#/settings/alerts' }, 'Configure alerts')), deliveries(channels)),
  ]);
}

function acknowledge() {
  form({
    title: 'Acknowledge write errors',
    text: 'Check the VMs that the alert names first. The next write error raises it again.',
    yes: 'Acknowledge',
    act: async () => {
      await ask('acknowledgeAlerts', {}, {});
      return [hint('Acknowledged. The alert ends shortly.')];
    },
  });
}

/** @param {API.Alert} alert */
const row = ({ severity, text, fix, since, until, console }) => ({
  state: until ? /** @type {const} */ ('ok') : severity, name: span(since, until), text: sentence(text), fix: until ? undefined : fix, console,
});

export function showChannels() {
  drawPolled($('#channels'), alerts(), ({ channels }) => deliveries(channels));
}

/** @param {API.AlertChannel[] | null} channels */
function deliveries(channels) {
  if (!channels?.length) {
    return el('p', { class: 'trouble' }, unsent);
  }
  return table(['Channel', 'Destination', 'From host', 'State', 'Last delivered'], channels.map(({ kind, target, host, error, delivered, queued }) => [
    capital(kind), target, host,
    error ? el('span', {}, badge('failed'), el('small', { class: 'line' }, sentence(capital(error)), queued ? ` ${several(queued, 'alert')} queued.` : ''))
      : badge(delivered ? 'ok' : 'unknown', delivered ? 'OK' : 'Not used yet'),
    delivered ? span(delivered, delivered) : 'never',
  ]));
}

/** @param {Look} look */
export function testAlert(look) {
  form({
    title: 'Send test alert',
    text: 'Each host sends a test message through each channel.',
    yes: 'Send',
    act: async () => {
      const results = await ask('testAlerts', {}, {});
      look();
      return [findings(results.map(({ kind, host, target, error }) => ({
        state: error ? 'failed' : 'ok',
        name: capital(kind) + (host ? `, host ${host}` : ''),
        text: error ? sentence(`Not delivered to ${target}: ${error}`) : `Delivered to ${target}.`,
      })))];
    },
  });
}
