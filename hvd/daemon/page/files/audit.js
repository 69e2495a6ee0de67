// The audit log: who asked for what, and the outcome. The newest entry is first.
import { $, el } from './dom.js';
import { ask } from './api.js';
import { badge, drawPolled, hint, table } from './parts.js';
import { cached } from './polled.js';
import { capital, sentence, stamp } from './words.js';

const every = 5000; // ms between requests

/** @type {Record<string, State>} */
const states = { done: 'ok', denied: 'failed', refused: 'warning', failed: 'failed' };

let shown = 100;

/**
 * @param {Status} _
 * @param {Look} look
 */
export function showAudit(_, look) {
  const older = () => {
    shown *= 5;
    look();
  };
  drawPolled($('#audit'), cached('audit', every, () => ask('listAudit', { last: shown })), (/** @type {API.AuditLog} */ { entries, missing }) => [
    missing && el('p', { class: 'trouble' }, sentence(capital(missing))),
    entries?.length ? table(['Time', 'User', 'From', 'Host', 'Request', 'Outcome'], entries.map(row).reverse()) : hint('The audit log is empty.'),
    entries?.length === shown && el('button', { class: 'quiet', onclick: older }, 'Show older entries'),
  ]);
}

/** @param {API.AuditEntry} entry */
function row({ at, user, via, address, host, action, request, outcome, error, reason, count = 1, until = at }) {
  const caller = via ? { token: '(host token)', 'web-ui': '(host password)' }[via] : '(unknown)';
  const detail = (/** @type {string | false | undefined} */ text) => text && el('small', { class: 'line' }, text);
  return [
    el('time', { datetime: at }, stamp(at)), user ?? caller, address, host,
    el('span', {}, capital(action ?? ''), detail(request), detail(count > 1 && `${count} times, until ${stamp(until)}`)),
    el('span', {}, badge(states[outcome] ?? 'unknown', outcome), detail(error ?? reason)),
  ];
}
