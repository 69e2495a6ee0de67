// The jobs of both hosts: backups, restores and other long work, with progress and time left.
import { $, draw, el, say } from './dom.js';
import { ask } from './api.js';
import { form } from './dialog.js';
import { hint, sign } from './parts.js';
import { cached, expire } from './polled.js';
import { recall, remember } from './remember.js';
import { bytes, capital, moment, sentence, several, span, timeLeft } from './words.js';

const busy = 1000; // ms between requests while a job runs
const idle = 3000;
const maxFinished = 5; // rows; the event log has all
const maxLost = 32;

/** @type {Record<string, string>} */
const kinds = { verify: 'verification', grow: 'disk resize', import: 'disk import', export: 'disk export', copy: 'disk copy', zero: 'disk zeroing', move: 'move of the volume', spool: 'spool preparation', 'delete-backups': 'deletion of backups' };

/** @type {Record<string, string>} what a cancelled job leaves behind */
const leaves = {
  reboot: 'A VM that is shutting down stays off.',
  import: 'The disk stays incomplete, and the VM cannot start. Repeat the import to resume it.',
  copy: 'The target disk stays incomplete, and its VM cannot start until you repeat the copy or delete that disk.',
  zero: 'The disk stays incomplete, and the VM cannot start until you delete the disk or import an image onto it.',
};

/** @type {Record<string, State>} */
const states = { done: 'ok', failed: 'failed', lost: 'warning' };

/**
 * Seen is a job that is watched if this page has seen it run. origin is the VM in whose view it was
 * started, which may not be the VM that it makes.
 * @typedef {API.Job & { watched?: boolean, origin?: string }} Seen
 */

/** @type {Seen[]} the hosts' jobs, oldest first, and those that vanished while they ran */
let jobs = [];
/** @type {string | undefined} */
let shownVM;

/**
 * startJob awaits a request that starts a job, and shows that job.
 * @param {Promise<API.Job>} request
 * @param {Look} look
 */
export async function startJob(request, look) {
  const job = await request;
  jobs = [...jobs.filter(({ id }) => id !== job.id), { ...job, watched: true, origin: shownVM }];
  await look();
  // After the dialog has closed, which scrolls back to its button.
  setTimeout(() => $('#jobs').scrollIntoView({ block: 'nearest' }));
}

async function refresh() {
  const before = new Set(jobs.map(({ id }) => id));
  const listed = await ask('listJobs');
  const known = new Map(jobs.map((job) => [job.id, job]));
  if (listed.some((job) => job.ended && known.has(job.id) && !known.get(job.id)?.ended)) {
    expire(); // there may be a new backup, snapshot or disk
  }
  // A job that was started during the request may be missing from the answer.
  const missing = jobs.filter((job) => !job.ended && !listed.some(({ id }) => id === job.id))
    .map((job) => (before.has(job.id) ? { ...job, state: /** @type {const} */ ('lost') } : job));
  const seen = (/** @type {API.Job} */ job) => ({ ...job, watched: !job.ended || known.get(job.id)?.watched, origin: known.get(job.id)?.origin });
  jobs = [...missing.slice(-maxLost), ...listed.map(seen)].sort((a, b) => Date.parse(a.started) - Date.parse(b.started));
}

/**
 * showJobs shows the jobs of one VM, or all. Those that went well are folded into a line that has
 * the last one's outcome. The card is left out while there is none.
 * @param {Look} look
 * @param {string} [vm]
 */
export function showJobs(look, vm) {
  shownVM = vm;
  cached('jobs', jobs.some(({ state }) => state === 'running') ? busy : idle, refresh);
  const own = jobs.filter((job) => !vm || job.vm === vm || job.origin === vm);
  const running = own.filter(({ state }) => state === 'running');
  /** @type {string[]} */
  const hidden = [recall('hidden jobs') ?? []].flat();
  const finished = own.filter((job) => !hidden.includes(job.id) && isNews(job)).reverse()
    .sort((a, b) => Number(a.state === 'done') - Number(b.state === 'done'));
  const recent = finished.slice(0, maxFinished);
  const done = recent.filter(({ state }) => state === 'done');
  const shown = [...running, ...recent];
  const hide = () => {
    remember('hidden jobs', jobs.map(({ id }) => id).filter((id) => hidden.includes(id) || finished.some((job) => job.id === id)));
    showJobs(look, vm);
    $('#heading').focus({ preventScroll: true });
  };
  draw($('#jobs'), [vm, shown.map((job) => [job.id, job.state, job.target]), finished.map(({ id }) => id)], () => shown.length > 0 && [
    el('div', { class: 'title' }, el('h2', {}, 'Jobs'), finished.length > 0 && el('button', { class: 'quiet', onclick: hide }, 'Hide finished jobs')),
    el('ul', {}, ...shown.filter((job) => !done.includes(job)).map((job) => row(job, look))),
    done.length > 0 && el('details', { open: Boolean($('#jobs > details[open]')) },
      el('summary', {}, several(done.length, 'finished job'), ' ', el('small', {}, `${capital(nameOf(done[0]))}. ${outcome(done[0])}`)),
      el('ul', {}, ...done.map((job) => row(job, look)))),
    finished.length > maxFinished && hint(`The event log has ${several(finished.length - maxFinished, 'more job')}.`),
  ]);
  // In place: a button that is replaced each second would lose clicks.
  running.forEach((job, i) => showProgress($('#jobs ul').children[i], job));
}

/**
 * isNews says whether a finished job deserves a row. A scheduled backup that went well doesn't,
 * nor does one that has failed and was repeated, nor zeroing that gave way to an import.
 * @param {Seen} job
 */
function isNews(job) {
  if (job.state === 'running') {
    return false;
  }
  const repeated = job.kind === 'backup' && jobs.slice(jobs.indexOf(job) + 1).some(({ kind, vm, state }) => kind === 'backup' && vm === job.vm && state === 'done');
  return job.state === 'done' ? job.watched || job.kind === 'verify' : !repeated;
}

/** @param {API.Job} job */
const nameOf = ({ kind, vm, target }) => `${kinds[kind] ?? kind}${vm ? ` of ${vm}` : ''}${target ? ` (${target})` : ''}`;

/**
 * @param {API.Job} job
 * @param {Look} look
 */
function row(job, look) {
  const name = el('span', {}, el('b', {}, capital(nameOf(job))), ' ', el('small', {}, `Host ${job.host}. ${job.ended ? moment(job.ended) : span(job.started, undefined)}`));
  if (job.state !== 'running') {
    return el('li', { 'data-job': job.id }, name, el('p', { class: 'outcome' }, sign(states[job.state]), el('span', {}, outcome(job))), ...reported(job));
  }
  return el('li', { 'data-job': job.id }, name,
    el('div', {}, el('progress', { max: 1, 'aria-label': capital(nameOf(job)) }), el('small', { class: 'line' })),
    el('button', { class: 'quiet operator', 'aria-label': `Cancel ${nameOf(job)}`, onclick: () => cancel(job, look) }, 'Cancel'));
}

/**
 * reported shows what a job's report has beyond its text.
 * @param {API.Job} job
 */
function reported({ report, text = '' }) {
  const lines = [...(report?.findings ?? []).map((f) => `${f.text}. ${f.cure}`), ...report?.notes ?? []].filter((line) => !text.includes(line));
  return lines.length > 0 ? [el('details', {}, el('summary', {}, 'Report'), ...lines.map((line) => el('p', {}, capital(line))))] : [];
}

/** @param {API.Job} job */
function outcome({ state, host, text }) {
  if (state === 'lost') {
    return `Outcome unknown: host ${host} no longer reports this job. A job ends when its host fails or restarts.`;
  }
  return sentence(text ? `${capital(state)}: ${text}` : capital(state));
}

/**
 * @param {Element} li
 * @param {API.Job} job
 */
function showProgress(li, { phase, done_bytes: done, total_bytes: total, seconds_left: left }) {
  if (total > 0) {
    $('progress', li).value = done / total;
  }
  say($('.line', li), total > 0
    ? `${phase ? `${capital(phase)}: ` : ''}${Math.floor(100 * done / total)} %, ${bytes(done)} of ${bytes(total)}${left ? `, ${timeLeft(left)}` : ''}` : 'Starting …');
}

/**
 * @param {API.Job} job
 * @param {Look} look
 */
function cancel(job, look) {
  form({
    title: `Cancel the ${nameOf(job)}?`,
    text: leaves[job.kind] ?? 'Its progress is lost. Nothing that existed before it is changed.',
    yes: 'Cancel job',
    no: 'Keep running',
    danger: true,
    act: async () => {
      await ask('cancelJob', { id: job.id });
      await look();
    },
  });
}
