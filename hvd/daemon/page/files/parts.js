// Elements that several views are made of. A state never shows by its colour alone: each has a
// sign of its own shape, and words.
import { draw, el } from './dom.js';
import { vmLink } from './route.js';
import { capital, sentence } from './words.js';

/** @typedef {import('./dom.js').Child} Child */

/** @type {Record<State, string>} */
export const stateNames = { failed: 'Failed', warning: 'Warning', unknown: 'Unknown', ok: 'OK', off: 'Off' };

/**
 * rank orders states, the worst first.
 * @param {State} state
 */
export const rank = (state) => Object.keys(stateNames).indexOf(state);

/**
 * worst is unknown for no states.
 * @param {State[]} states
 */
export const worst = (states) => [...states].sort((a, b) => rank(a) - rank(b))[0] ?? 'unknown';

/**
 * @param {string} grade
 * @returns {State}
 */
export const stateOfGrade = (grade) => ({ missing: 'warning', broken: 'failed' })[grade] ?? grade;

/**
 * stateOfVM tells a VM that is off apart: green is for protected ones.
 * @param {VM} vm
 * @returns {State}
 */
export const stateOfVM = (vm) => (vm.state === 'ok' && vm.availability === 'off' ? 'off' : vm.state);

/** @param {State} state */
export const sign = (state) => el('span', { class: 'sign', 'data-state': state, role: 'img', 'aria-label': stateNames[state] });

/**
 * @param {State} state
 * @param {string} [label]
 */
export const badge = (state, label = stateNames[state]) => el('span', { class: 'badge', 'data-state': state },
  el('span', { class: 'sign', 'aria-hidden': 'true' }), capital(label));

/** @param {string} name */
export const linkToVM = (name) => el('a', { href: vmLink(name) }, name);

/** @param {string} text */
export const hint = (text) => el('p', { class: 'hint' }, text);

/** @type {(fix: string) => (string | HTMLElement)[]} */
let partsOfFix = (fix) => [fix];

/**
 * onFix sets what puts buttons into a fix. It can't be imported here, as it needs the views.
 * @param {typeof partsOfFix} split
 */
export function onFix(split) {
  partsOfFix = split;
}

/** @param {string | HTMLElement | undefined} fix a text, or the control that mends the fault */
export function fixLine(fix) {
  if (!fix) {
    return undefined;
  }
  const parts = typeof fix === 'string' ? partsOfFix(capital(fix)) : [fix];
  const last = parts.pop();
  return el('span', { class: 'fix' }, el('b', {}, 'Fix: '), ...parts, typeof last === 'string' ? sentence(last) : last);
}

/**
 * verb is a button in a row. A screen reader also gets what it applies to.
 * @param {string} label
 * @param {string} object
 * @param {() => unknown} onclick
 * @param {boolean} [danger]
 */
export const verb = (label, object, onclick, danger) => el('button', { class: danger ? 'quiet danger' : 'quiet', 'aria-label': `${label} ${object}`, onclick }, label);

/**
 * consistency says what state the file systems in a backup or snapshot are in.
 * @param {{ consistency: string, note?: string }} copy
 */
export function consistency({ consistency: kind, note }) {
  const how = { frozen: 'file systems frozen', stopped: 'the VM was off' }[kind];
  return el('span', {}, how ? badge('ok', 'Consistent') : badge('warning', 'As after a power cut'), el('small', { class: 'line' }, how ?? note));
}

/**
 * findings lists what was checked.
 * @param {{ state: State, name: Child, text?: string, fix?: string | HTMLElement, console?: string }[]} rows
 */
export const findings = (rows) => el('ul', { class: 'findings' }, ...rows.map(({ state, name, text, fix, console }) => el('li', {},
  sign(state), el('b', {}, name), el('span', {}, text, consoleLines(console), fixLine(fix)))));

/**
 * consoleLines shows the last lines of a crashed guest's console, as plain text.
 * @param {string | undefined} lines
 */
export const consoleLines = (lines) => (lines ? el('samp', { class: 'last-lines' }, lines) : undefined);

/**
 * facts are the content of a dl. Those without a value are left out.
 * @param {[string, Child | 0][]} rows
 */
export const facts = (rows) => rows.map(([name, value]) => (value ? el('div', {}, el('dt', {}, name), el('dd', {}, value)) : null));

/**
 * @param {string[]} columns
 * @param {Child[][]} rows
 */
export const table = (columns, rows) => el('table', { class: 'stacks' },
  el('thead', {}, el('tr', {}, ...columns.map((name) => el(name ? 'th' : 'td', {}, name)))),
  el('tbody', {}, ...rows.map((cells) => el('tr', {}, ...cells.map((cell, i) => el('td', { 'data-label': columns[i] }, cell))))));

/**
 * drawPolled draws an answer, or why there is none.
 * @template T
 * @param {Element} root
 * @param {import('./polled.js').Polled<T>} answer
 * @param {(data: T) => Child | Child[]} make
 * @param {unknown} [more] further facts that make uses
 */
export function drawPolled(root, { data, error }, make, more) {
  draw(root, [data, error?.message, more], () => {
    if (error) {
      return el('p', { class: 'trouble' }, sentence(capital(error.message)));
    }
    return data === undefined ? hint('Loading …') : make(data);
  });
}
