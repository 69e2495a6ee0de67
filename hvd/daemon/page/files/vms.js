// The list of VMs. Rows are updated in place, so that a refresh disturbs neither focus nor scroll.
import { $, draw, el, keepFocus, say } from './dom.js';
import { selector, showSelection } from './bulk.js';
import { badge, linkToVM, rank, stateOfVM } from './parts.js';
import { bytes, capital, milliseconds, sentence, several } from './words.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @typedef {object} Column
 * @property {string} title
 * @property {(vm: VM) => string} text
 * @property {(vm: VM) => number} [key] what it is sorted by, if not by its text
 * @property {(vm: VM) => Child | Child[]} [make] its content, if that is more than its text
 * @property {string} [style] the class of its cells
 */

/**
 * stateLine is how a VM is, in a sentence; empty if that would only repeat its label.
 * @param {VM} vm
 */
export const stateLine = (vm) => (/^is (protected|(switched |powered )?off)$/.test(vm.line) ? '' : capital(sentence(vm.line, vm.since).replace(/^is /, '')));

/**
 * addressesOf lists what a VM's agent reports. The address seen on the network is first, or alone.
 * @param {VM} vm
 */
export const addressesOf = ({ address, guest_addresses: reported }) => (reported?.length
  ? [...reported].sort((a, b) => Number(b === address) - Number(a === address)) : [address ?? []].flat());

/** @type {Column[]} */
const columns = [
  { title: 'Name', text: (vm) => vm.name, make: (vm) => el('span', { class: 'tick' }, selector(vm.name), linkToVM(vm.name)) },
  {
    title: 'State',
    text: (vm) => `${stateOfVM(vm)} ${vm.label} ${stateLine(vm)}`,
    key: (vm) => rank(stateOfVM(vm)),
    make: (vm) => [badge(stateOfVM(vm), vm.label), stateLine(vm) && el('small', { class: 'line' }, stateLine(vm))],
  },
  { title: 'Primary', text: (vm) => vm.runs_on ?? '' },
  { title: 'Secondary', text: (vm) => vm.copy_on ?? '', style: 'wide' },
  { title: 'IP address', text: (vm) => addressesOf(vm)[0] ?? '', style: 'wide' },
  { title: 'Memory', text: (vm) => (vm.memory_mib ? bytes(vm.memory_mib * 2 ** 20) : ''), key: (vm) => vm.memory_mib ?? 0, style: 'wide number' },
  { title: 'Lag', text: (vm) => (vm.copy_on ? milliseconds(vm.copy_lag_ms ?? 0) : ''), key: (vm) => vm.copy_lag_ms ?? 0, style: 'wide number' },
];

const collator = new Intl.Collator('en', { numeric: true });
let sorted = columns[1]; // trouble first
let direction = 1;
/** @type {VM[]} */
let vms = [];

/** @param {Status} status */
export function showVMs(status) {
  vms = status.vms;
  update();
}

function update() {
  /** @type {string[]} */
  const words = $('#vm-filter').value.toLowerCase().split(/\s+/);
  const shown = vms.filter((vm) => words.every((word) => matches(vm, word))).sort(compare);
  const body = $('#vms tbody');
  /** @type {Map<string | undefined, HTMLElement>} */
  const old = new Map([...body.rows].map((row) => [row.dataset.name, row]));
  const rows = shown.map((vm) => fill(old.get(vm.name) ?? el('tr', { 'data-name': vm.name }, ...columns.map((c) => el('td', { class: c.style }))), vm));
  if (rows.length !== old.size || rows.some((row, i) => row !== body.rows[i])) {
    keepFocus(body, () => body.replaceChildren(...rows));
  }
  showSelection(shown);
  draw($('#vms thead tr'), [sorted.title, direction], () => columns.map(header));
  $('#vms table').hidden = vms.length === 0;
  const count = shown.length === vms.length ? several(vms.length, 'VM') : `${shown.length} of ${several(vms.length, 'VM')}`;
  say($('#vm-count'), vms.length > 0 ? count : 'There is no virtual machine.');
}

/**
 * matches looks for a word in a VM's name, hosts and address. A label must begin with it, or
 * "protected" would find the unprotected.
 * @param {VM} vm
 * @param {string} word
 */
function matches(vm, word) {
  return [vm.name, vm.runs_on, ...addressesOf(vm)].some((text) => text?.toLowerCase().includes(word))
    || vm.label.toLowerCase().split(' ').some((part) => part.startsWith(word));
}

/**
 * @param {VM} a
 * @param {VM} b
 */
function compare(a, b) {
  const { key, text } = sorted;
  return direction * (key ? key(a) - key(b) : collator.compare(text(a), text(b))) || collator.compare(a.name, b.name);
}

/**
 * @param {HTMLElement} row
 * @param {VM} vm
 */
function fill(row, vm) {
  columns.forEach(({ text, make = text }, i) => draw(row.children[i], text(vm), () => make(vm)));
  return row;
}

/** @param {Column} column */
function header(column) {
  const sort = () => {
    direction = sorted === column ? -direction : 1;
    sorted = column;
    update();
  };
  return el('th', { class: column.style, 'aria-sort': sorted === column && (direction > 0 ? 'ascending' : 'descending') },
    el('button', { onclick: sort }, column.title));
}

$('#vm-filter').addEventListener('input', update);
