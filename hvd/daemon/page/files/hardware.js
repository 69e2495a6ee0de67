// The part of a form that edits a VM's definition. Its controls come from the table of fields.
import { $, el } from './dom.js';
import { MiB, sized, sizeOf } from './size.js';
import { fields } from './vmfields.js';

/**
 * Part is a part of the form. read returns its fields of a definition, with null for a default.
 * @typedef {{ element: HTMLElement, read: () => Record<string, any> }} Part
 * @typedef {Record<string, any>} Values
 */

const ofCard = ['mac', 'vlan', 'mtu'];
const labelled = Object.keys(fields).filter((name) => fields[name].label && !ofCard.includes(name));
const ofCloud = labelled.filter((name) => name.startsWith('cloud_init.'));
const ofOwner = ['notes', 'locked'];
const ofUpkeep = labelled.filter((name) => fields[name].change === 'at once' && !ofOwner.includes(name));

/**
 * hardwareFields edit a definition. changes returns a JSON merge patch, and all what a new VM needs.
 * @param {Values} definition
 */
export function hardwareFields(definition) {
  const main = controls(labelled.filter((name) => ![...ofCloud, ...ofUpkeep, ...ofOwner].includes(name)), { memory_mib: 2048, ...definition });
  const owner = controls(ofOwner, definition);
  const [nics, cloud, upkeep] = [cards(definition), controls(ofCloud, definition), controls(ofUpkeep, definition)];
  const useCloud = el('input', { type: 'checkbox', name: 'cloud_init', checked: Boolean(definition.cloud_init) });
  const element = el('div', { class: 'hardware' }, main.element,
    el('div', { class: 'stack' }, nics.element, el('details', {}, el('summary', {}, 'cloud-init'), el('div', { class: 'stack' },
      el('label', { class: 'tick' }, useCloud, 'Give settings to cloud-init in the guest, as cloud images have it'), cloud.element,
      el('span', { class: 'hint' }, 'After a change cloud-init takes the system for a new one, and makes new SSH host keys.')))),
    el('details', {}, el('summary', {}, 'Start order and restart'), upkeep.element),
    el('details', { open: Boolean(definition.notes || definition.locked) }, el('summary', {}, 'Notes and lock'), owner.element));
  const method = $('[name=protection]', element);
  let chosen = method.value; // it applies again when the count goes back to 1
  const show = (/** @type {Event?} */ e = null) => {
    chosen = e?.target === method ? method.value : chosen;
    method.disabled = main.read().cpus > 1;
    method.value = main.read().cpus > 1 ? 'checkpoints' : chosen;
    cloud.element.hidden = !useCloud.checked;
  };
  element.addEventListener('input', show);
  show();
  // A browser can't point at a mistake in what is folded away.
  element.addEventListener('invalid', (e) => /** @type {Element} */ (e.target).closest('details')?.setAttribute('open', ''), true);
  /** @returns {Values} */
  const read = () => ({
    ...main.read(), ...nics.read(), ...(useCloud.checked ? cloud.read() : { cloud_init: null }), ...upkeep.read(), ...owner.read(),
    protection: chosen || null, output: method.value && definition.output === 'received' ? null : definition.output, // not for checkpoints
  });
  const before = read();
  return {
    element,
    changes: () => Object.fromEntries(Object.entries(read()).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]))),
    all: () => withoutNull(read()),
  };
}

const withoutNull = (/** @type {Values} */ values) => JSON.parse(JSON.stringify(values, (name, value) => (
  name === 'start' && !Object.values(value).some(Boolean) ? undefined : value ?? undefined)));

/**
 * controls has one for each of the named fields.
 * @param {string[]} names
 * @param {Values} values
 * @returns {Part}
 */
function controls(names, values) {
  const list = names.map((name) => control(name, name.split('.').reduce((within, key) => within?.[key], values)));
  return {
    element: el('div', { class: 'stack' }, ...list.map((c) => c.element)),
    read: () => names.reduce((/** @type {Values} */ all, name, i) => {
      const [outer, inner] = name.split('.');
      return { ...all, [outer]: inner ? { ...all[outer], [inner]: list[i].read() } : list[i].read() };
    }, {}),
  };
}

/**
 * @param {string} name
 * @param {any} value
 */
function control(name, value) {
  const { word, type, min, max, choices, label, hint, default: usual } = fields[name];
  const [numeric, tick, lines] = [type === 'number' || type === 'size', type === 'bool', name === 'notes' || (ofCloud.includes(name) && !usual)];
  const common = { name: word || name, placeholder: usual, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
  const limits = type === 'size' ? sized(MiB, min * MiB, max * MiB) : { type: 'number', min, max };
  const others = choices?.filter((choice) => !usual.startsWith(choice)).map((choice) => el('option', {}, choice));
  const input = others ? el('select', common, el('option', { value: '' }, usual), ...others)
    : el(lines ? 'textarea' : 'input', { ...common, ...(numeric && { ...limits, required: !usual }), ...(tick && { type: 'checkbox', checked: value }) });
  input.value = others && value === usual ? '' : [value].flat().join(lines ? '\n' : ', ');
  const read = () => {
    const text = (name === 'start.after' ? input.value.toLowerCase() : input.value).trim();
    if (tick || !text) {
      return input.matches(':checked') || null;
    }
    if (type === 'list') {
      return text.split(lines ? /\s*\n\s*/ : /[\s,;]+/).filter((item) => item && !item.startsWith('#'));
    }
    if (type === 'size') {
      return sizeOf(text, MiB) / MiB;
    }
    return numeric ? Number(text) : (lines && input.value) || text;
  };
  return { read, element: tick ? el('label', { class: 'tick' }, input, label) : el('label', {}, label, input, hint && el('span', { class: 'hint' }, hint)) };
}

/**
 * @param {Values} definition
 * @returns {Part}
 */
function cards(definition) {
  let rows = [definition, ...definition.more_nics ?? []].map((nic) => {
    const { element, read } = controls(ofCard, nic);
    return /** @type {Part} */ ({ element, read: () => ({ ...read(), disconnected: nic.disconnected ?? null }) });
  });
  const [list, summary] = [el('div', { class: 'stack' }), el('summary')];
  const button = (/** @type {string} */ text, /** @type {() => void} */ onclick) => el('button', { type: 'button', class: 'quiet', onclick }, text);
  const add = button('Add a network card', () => { draw([...rows, controls(ofCard, {})]); $('.nic:last-child [name=vlan]', list).focus(); });
  const draw = (/** @type {Part[]} */ next) => {
    rows = next;
    list.replaceChildren(...rows.map((row, i) => el('fieldset', { class: 'nic' }, el('legend', {}, `Card ${i + 1}`), row.element,
      rows.length > 1 && button(`Remove card ${i + 1}`, () => { draw(rows.filter((r) => r !== row)); add.focus(); }))));
    summary.textContent = rows.length === 1 ? 'Network card' : `${rows.length} network cards`;
    add.disabled = rows.length > fields.more_nics.max;
  };
  draw(rows);
  return {
    element: el('details', { open: rows.length > 1 }, summary, el('div', { class: 'stack' }, list,
      el('span', { class: 'hint' }, 'The switch has to carry each VLAN to both hosts. An MTU above 1500 needs the same in their host.json.'), add)),
    read: () => ({ ...rows[0].read(), more_nics: rows.length > 1 ? rows.slice(1).map((row) => withoutNull(row.read())) : null }),
  };
}
