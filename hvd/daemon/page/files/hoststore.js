// The settings of both hosts as they were last read, and the requests that change them.
import { offerToEndHostLogins } from './account.js';
import { ask, Failure, reason } from './api.js';
import { question } from './dialog.js';
import { covers, titlesOf } from './hostfields.js';
import { capital, list, sentence } from './words.js';

const every = 3000; // ms between polls
const patience = 8000; // ms for a poll's answer
const applyPatience = 30_000; // ms for the answer to a change that may cut the connection
const busyPatience = 20_000; // ms for a host that is applying settings to take an order
const busyPause = 1000; // ms between tries

/**
 * Entry is one host's settings. They stay when a poll fails: a countdown has to go on then.
 * @typedef {object} Entry
 * @property {string} name
 * @property {boolean} own it is the host that serves this page
 * @property {Settings} [settings]
 * @property {string} [error] why the last poll failed
 * @property {number} at when the settings were read, by Date.now
 * @property {number} asked when the last poll ended; Infinity while one is under way
 */

/** @type {Entry[]} */
let entries = [];

let passwordSaved = 0; // when, by Date.now; Infinity while that is under way

/**
 * sessionRenewed says that a request of that time may have had an outdated cookie: a new password
 * ends the session at once, and the next one comes with the answer.
 * @param {number} since
 */
export const sessionRenewed = (since) => passwordSaved >= since;

/**
 * poll returns this host's entry and its partner's, and refreshes them if that is due. A viewer
 * gets none. changed is called when an answer has come.
 * @param {Status} status
 * @param {() => void} changed
 */
export function poll({ host, user }, changed) {
  const names = user?.role === 'viewer' ? [] : [host.name, host.peer ?? ''].filter(Boolean);
  entries = names.map((name, i) => entries.find((e) => e.name === name) ?? { name, own: i === 0, at: 0, asked: 0 });
  for (const entry of entries) {
    if (!entry.own && host.session !== 'ok') {
      entry.error = `Host ${entry.name} doesn't answer.`;
    } else if (Date.now() - entry.asked >= every) {
      refresh(entry).then(changed);
    }
  }
  return entries;
}

/** @param {Entry} entry */
async function refresh(entry) {
  const { at } = entry;
  entry.asked = Infinity;
  try {
    const settings = await ask('getSettings', hostOf(entry), undefined, patience);
    if (entry.at === at) { // else the answer to a change is newer
      keep(entry, settings);
    }
  } catch (failure) {
    entry.error = reason(failure);
  }
  entry.asked = Date.now();
}

/**
 * @param {Entry} entry
 * @param {API.Settings} settings
 */
function keep(entry, settings) {
  Object.assign(entry, { settings, at: Date.now(), error: undefined });
  return settings;
}

/** @param {Entry} entry */
const hostOf = (entry) => (entry.own ? {} : { host: entry.name });

const orders = /** @type {const} */ ({ confirm: 'confirmSettings', undo: 'undoSettings', restart: 'restartForSettings' });

/**
 * order confirms or undoes a host's unconfirmed change, or restarts the host.
 * @param {Entry} entry
 * @param {'confirm' | 'undo' | 'restart'} what
 */
export async function order(entry, what) {
  for (const until = Date.now() + busyPatience; ; await new Promise((resolve) => { setTimeout(resolve, busyPause); })) {
    try {
      return keep(entry, await ask(orders[what], hostOf(entry)));
    } catch (failure) {
      // The API restarts after a change. A restart isn't repeated: it may have been carried out.
      const passing = failure instanceof Failure && (['busy', 'partner-down', 'undecided'].includes(failure.code ?? '') || failure.status === 0);
      if (!passing || what === 'restart' || Date.now() > until) {
        throw failure;
      }
    }
  }
}

/**
 * save applies a patch, and returns the host's note on it. If a dry run shows that it needs a
 * restart or a confirmation, the user is asked first.
 * @param {Entry} entry
 * @param {Fields} patch
 */
export async function save(entry, patch) {
  if (Object.keys(patch).length === 0) {
    return undefined;
  }
  const plan = await ask('changeSettings', { ...hostOf(entry), dry_run: true }, patch);
  const text = [...consequences(entry.name, plan), ...plan.volume_note ? [sentence(capital(plan.volume_note))] : []];
  if (text.length > 0 && !await question({ title: `Apply this to host ${entry.name}?`, text, yes: 'Apply' })) {
    throw new Error('Nothing was changed.');
  }
  const cuts = plan.unconfirmed?.seconds_left !== undefined && !plan.waits;
  passwordSaved = 'password' in patch ? Infinity : passwordSaved;
  try {
    const { note } = keep(entry, await ask('changeSettings', hostOf(entry), patch, cuts ? applyPatience : undefined));
    if ('password' in patch || 'token' in patch) {
      offerToEndHostLogins();
    }
    return note;
  } catch (failure) {
    if (!cuts || !(failure instanceof Failure) || (failure.status !== 0 && failure.code !== 'undecided')) {
      throw failure;
    }
    keep(entry, plan); // the change itself may have cut the answer off: show the way to confirm it
    return `Host ${entry.name} didn't answer. It may have applied the change already.`;
  } finally {
    passwordSaved = 'password' in patch ? Date.now() : passwordSaved;
  }
}

/**
 * @param {string} host
 * @param {API.Settings} plan
 */
function consequences(host, { changed, restart, unconfirmed, waits }) {
  const later = (restart ?? []).filter((name) => covers(changed, name));
  const text = [];
  if (later.length > 0) {
    text.push(`This needs a restart of host ${host}: ${list(titlesOf(later))}. You choose when, and its virtual machines move to the other host first.`);
  }
  if (waits) {
    text.push(`The change waits while ${waits}.`);
  }
  if (unconfirmed?.fields?.some((name) => covers(changed, name))) {
    const from = (waits && ' after the wait') || (unconfirmed.seconds_left === undefined ? ' of the restart' : '');
    text.push(`A mistake here can cut the host off. So the change is undone by itself unless you confirm it within two minutes${from}.`);
  }
  return text;
}
