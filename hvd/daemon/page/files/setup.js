// The first start: leads through the steps that a new host lacks. The browser remembers only what
// was skipped, and whether the setup is open.
import { $, draw, el, say } from './dom.js';
import { covers } from './hostfields.js';
import { recall, remember } from './remember.js';
import { steps } from './setupsteps.js';

/** @typedef {import('./setupsteps.js').Wizard} Wizard */
/** @typedef {import('./setupsteps.js').Step} Step */
/** @typedef {{ open?: boolean, passed: string[] }} Progress */

let key = ''; // by the host's public key: a host that is flashed anew begins anew
/** @type {Step | undefined} */
let reopened;

const keyOf = (/** @type {Status} */ { host }) => `setup ${host.key}`;

/** @returns {Progress} */
const progress = () => ({ passed: [], ...recall(key) });

/** @param {Partial<Progress>} change */
const note = (change) => remember(key, { ...progress(), ...change });

/**
 * openSetup opens the wizard again, with the steps that were skipped.
 * @param {Status} status
 */
export function openSetup(status) {
  key = keyOf(status);
  reopened = undefined;
  note({ open: true, passed: [] });
}

/**
 * needsSetup is false for a pair in use, also while its volume is away and hides its VMs, and for
 * one whose images were built with their settings, which include a token.
 * @param {Status} status
 * @param {Settings} settings
 */
function needsSetup({ host, vms }, { fields, secrets }) {
  return vms.length === 0 && (!host.peer || !fields.volume || (host.volume === 'ok' && !covers(secrets, 'token')));
}

/**
 * isUnfinished says that a new host only lacks what the wizard is about to ask for, so that its
 * status would be a false alarm. Broken hardware or a damaged file is a real one.
 * @param {Status} status
 * @param {Settings | undefined} settings
 */
export function isUnfinished({ host, vms }, settings) {
  const hasVolume = settings?.fields.volume || host.on_mirror;
  return vms.length === 0 && !hasVolume && host.kvm === 'ok' && !host.trouble?.startsWith('host.json');
}

/**
 * setupIsOpen says that the wizard takes the overview's place. On a new host it opens by itself.
 * @param {Status} status
 * @param {Settings | undefined} settings of this host
 */
export function setupIsOpen(status, settings) {
  key = keyOf(status);
  if (settings && progress().open === undefined && needsSetup(status, settings)) {
    note({ open: true });
  }
  return Boolean(settings && progress().open);
}

/**
 * @param {HTMLElement} root
 * @param {Status} status
 * @param {import('./hoststore.js').Entry[]} entries
 * @param {Look} look
 */
export function showSetup(root, status, entries, look) {
  const settings = /** @type {Settings} */ (entries[0].settings);
  const close = () => {
    note({ open: false });
    look();
  };
  const go = (/** @type {Step | undefined} */ to) => {
    reopened = to;
    look();
  };
  /** @type {Wizard} */
  const state = { status, entries, settings, look, next: () => go(undefined), stay: () => { reopened = step; } };
  const { passed } = progress();
  const isDone = (/** @type {Step} */ s) => Boolean(s.done(state) || (s.optional && passed.includes(s.id)));
  const step = reopened ?? steps.find((s) => !isDone(s) && !passed.includes(s.id));

  draw(root, key, () => [
    el('div', { class: 'wizard card' }, el('ol', { class: 'steps' }),
      el('div', { class: 'step stack' }, el('h2', { tabindex: -1 }), el('p', { class: 'lead' }), el('div', { class: 'body stack' }), el('p', { class: 'buttons onward' }))),
    el('button', { class: 'quiet', onclick: close }, 'Close setup'),
  ]);
  const marks = steps.map((s) => (isDone(s) && 'done') || (passed.includes(s.id) && 'skipped') || '');
  draw($('.steps', root), [marks, step?.id], () => steps.map((s, i) => el('li', { 'data-step': s.id, 'data-mark': marks[i] },
    el('button', { 'aria-current': s === step && 'step', onclick: () => go(s) },
      el('span', { class: 'sign', 'data-state': marks[i] === 'done' ? 'ok' : 'off', role: 'img', 'aria-label': marks[i] || 'to do' }), s.title, marks[i] === 'skipped' && el('small', {}, 'skipped')))));

  const heading = $('h2', root);
  const title = step?.title ?? (marks.includes('skipped') ? 'Setup is done, but for the skipped steps' : 'Setup is complete');
  const moved = heading.textContent !== title;
  say(heading, title);
  say($('.lead', root), step?.text(state) ?? 'The line above says whether everything is protected. You can change all of this under Settings.');
  draw($('.body', root), [step?.id, step?.facts?.(state)], () => step?.body(state) ?? []);
  draw($('.onward', root), [step?.id, step && isDone(step)], () => {
    if (!step) {
      return el('button', { class: 'main', onclick: close }, 'Finish');
    }
    const pass = () => {
      note({ passed: [...new Set([...progress().passed, step.id])] });
      go(undefined);
    };
    return step.optional || isDone(step) ? el('button', { class: step.optional && 'main', onclick: pass }, 'Continue')
      : el('button', { class: 'quiet', onclick: pass }, 'Skip this step');
  });
  if (moved) {
    ($('.body input', root) ?? heading).focus({ preventScroll: true });
  }
}
