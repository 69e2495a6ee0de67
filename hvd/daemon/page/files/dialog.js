// Dialogs: a question before anything that can't be taken back, and forms.
import { $, el, say } from './dom.js';
import { reason } from './api.js';
import { fields as vmFields } from './vmfields.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * Progress tells how far things are: a line and, where that is known, the part that is done, from 0 to 1.
 * @typedef {(line: string, part?: number) => void} Progress
 */

/**
 * Form is what a form says and does. act gets the form's fields by name, a function that says how far things are, and a signal that
 * somebody has closed the dialog meanwhile: what goes on for long must end then.
 * A result is shown when act returns a text, or paragraphs.
 * @typedef {object} Form
 * @property {string} title
 * @property {Child | Child[]} [text]
 * @property {Child[]} [fields]
 * @property {string} yes what the button says
 * @property {string} [no] what the button that closes it says
 * @property {boolean} [danger]
 * @property {(fields: any, say: Progress, closed: AbortSignal) => Promise<string | Child[] | void>} act
 */

// expired is what a dialog is closed with that nobody wanted to leave: what it does goes on.
export const expired = 'expired';

/**
 * open shows a dialog with a title and content, and removes it when it is closed. It returns the dialog.
 * @param {string} title
 * @param {...Child} content
 */
export function open(title, ...content) {
  const onclose = () => {
    d.remove();
    if (document.activeElement === document.body) { // The button that opened it is gone.
      $('#heading').focus({ preventScroll: true });
    }
  };
  const d = el('dialog', { 'aria-label': title, onclose }, el('h2', {}, title), ...content);
  document.body.append(d);
  d.showModal();
  return d;
}

/**
 * tell shows a line that somebody must have read.
 * @param {string} title
 * @param {string} line
 */
export function tell(title, line) {
  const d = open(title, el('p', { class: 'error', role: 'alert' }, line),
    el('div', { class: 'buttons' }, el('button', { class: 'main', onclick: () => d.close() }, 'Close')));
}

/** @param {Child | Child[]} text */
const paragraphs = (text) => [text].flat().map((t) => (typeof t === 'string' ? el('p', {}, t) : t));

/**
 * form shows a form whose button does something: until that has ended the dialog stays, and an error is shown in it.
 * @param {Form} form
 */
export function form({ title, text = [], fields = [], yes, no = 'Cancel', danger = false, act }) {
  const error = el('p', { class: 'error', role: 'alert' });
  const progress = el('p', { class: 'progress', role: 'status' });
  const bar = el('progress', { max: 1, hidden: true, 'aria-label': 'Progress' });
  const button = el('button', { class: danger ? 'main danger' : 'main' }, yes);
  const cancel = el('button', { type: 'button', class: 'quiet', onclick: () => d.close() }, no);
  const closed = new AbortController();
  const f = el('form', {}, ...paragraphs(text), ...fields,
    el('div', { class: 'foot' }, error, bar, progress, el('div', { class: 'buttons' }, cancel, button)));
  /** @type {Progress} */
  const tellProgress = (line, part) => {
    say(progress, line);
    bar.hidden = part === undefined;
    bar.value = part ?? 0;
  };
  f.addEventListener('submit', async (e) => {
    e.preventDefault();
    error.textContent = '';
    button.disabled = true;
    tellProgress('One moment …');
    try {
      const done = await act(Object.fromEntries(new FormData(f)), tellProgress, closed.signal);
      if (typeof done !== 'string' && !Array.isArray(done)) {
        d.close();
        return;
      }
      const close = el('button', { type: 'button', class: 'main', onclick: () => d.close() }, 'Close');
      f.replaceChildren(el('div', { class: 'stack', role: 'status' }, ...paragraphs(done)), el('div', { class: 'foot' }, el('div', { class: 'buttons' }, close)));
      close.focus();
    } catch (failure) {
      if (closed.signal.aborted && failure !== closed.signal.reason) { // there is more to say than that it was broken off
        tell(title, reason(failure));
      }
      error.textContent = reason(failure);
      tellProgress('');
      button.disabled = false;
    }
  });
  const d = open(title, f);
  d.addEventListener('close', () => {
    if (d.returnValue !== expired) {
      closed.abort();
    }
  });
  return d;
}

/**
 * question resolves to whether the user has agreed.
 * @param {Omit<Form, 'act'>} q
 * @returns {Promise<boolean>}
 */
export function question(q) {
  return new Promise((resolve) => {
    form({ ...q, act: async () => resolve(true) }).addEventListener('close', () => resolve(false));
  });
}

/**
 * inlineForm is a form within the page. It stays, and shows an error of act.
 * @param {{ fields: Child[], yes: string, act: (fields: any) => Promise<void> }} form
 */
export function inlineForm({ fields, yes, act }) {
  const error = el('p', { class: 'error', role: 'alert' });
  const progress = el('span', { class: 'progress hint', role: 'status' });
  const button = el('button', { class: 'main' }, yes);
  const f = el('form', { class: 'stack' }, ...fields, error, el('div', { class: 'buttons' }, button, progress));
  f.addEventListener('submit', async (e) => {
    e.preventDefault();
    error.textContent = '';
    progress.textContent = 'One moment …';
    button.disabled = true;
    error.textContent = await act(Object.fromEntries(new FormData(f))).then(() => '', reason);
    progress.textContent = '';
    button.disabled = false;
    error.scrollIntoView({ block: 'nearest' });
  });
  return f;
}

/**
 * field is a labelled input of a form.
 * @param {string} label
 * @param {string} name
 * @param {Record<string, unknown>} [properties]
 * @param {Child} [hint]
 */
export function field(label, name, properties = {}, hint = '') {
  return el('label', {}, label, el('input', { name, ...properties }), hint && el('span', { class: 'hint' }, hint));
}

/**
 * nameField asks for the name of a new VM.
 * @param {string} label
 * @param {string} [value] the default; with one, the field can't be left empty
 */
export const nameField = (label, value) => field(label, 'name', {
  value, required: Boolean(value), pattern: `[a-z][a-z0-9\\-]{0,${vmFields.name.max - 1}}`, autocomplete: 'off', autocapitalize: 'off', autofocus: true,
}, 'Lower-case letters, digits and hyphens');

/**
 * certain is a box that must be ticked.
 * @param {string} label
 */
export function certain(label) {
  return el('label', { class: 'tick' }, el('input', { type: 'checkbox', required: true }), label);
}
