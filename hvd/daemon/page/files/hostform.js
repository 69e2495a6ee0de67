// Inputs for fields of a host's settings, and the JSON merge patch of what was changed in them.
import { el } from './dom.js';
import { covers, valueAt } from './hostfields.js';

/** @typedef {import('./hostfields.js').Field} Field */

/**
 * Control is a field's input. read returns null for an empty one, and undefined for a secret that
 * stays as it is.
 * @typedef {{ element: HTMLElement, read: () => unknown }} Control
 */

const maxFile = 64 * 1024; // bytes
const verbatim = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };

/** sharedTag marks what is set once for the pair. */
export const sharedTag = () => el('span', { class: 'tag' }, 'both hosts');

/**
 * hostForm returns the inputs, filled in from the settings, and a function for their patch.
 * @param {Field[]} fields
 * @param {Settings} settings
 */
export function hostForm(fields, settings) {
  const isSet = (/** @type {Field} */ f) => Boolean(valueAt(settings.fields, f.path)) || covers(settings.secrets, f.path);
  const inputs = fields.map((field) => {
    const input = control(field, valueAt(settings.fields, field.path), settings);
    return { field, ...input, before: input.read() };
  });
  const folded = inputs.filter((i) => i.field.rare && !isSet(i.field));
  const more = el('details', {}, el('summary', {}, 'More options'), el('div', { class: 'stack' }, ...folded.map((i) => i.element)));
  more.addEventListener('invalid', () => { more.open = true; }, true);
  const applies = (/** @type {Field} */ f) => f.when?.(String(inputs[0].read() ?? '')) ?? true;
  const reveal = () => {
    inputs.forEach((i) => { i.element.hidden = !applies(i.field); });
    more.hidden = folded.every((i) => i.element.hidden);
  };
  reveal();
  // A field that no longer applies is removed, so that no unused secret stays.
  const removed = (/** @type {Field} */ f) => (f.secret && !isSet(f) ? undefined : null);
  return {
    element: el('div', { class: 'stack', oninput: reveal }, ...inputs.filter((i) => !folded.includes(i)).map((i) => i.element), folded.length > 0 && more),
    patch: () => patchOf(inputs.map(({ field, before, read }) => ({ field, before, after: applies(field) ? read() : removed(field) }))),
  };
}

/**
 * patchOf has the values that differ. An object whose fields were all emptied, but for optional
 * ones, is removed as a whole, with its secrets.
 * @param {{ field: Field, before: unknown, after: unknown }[]} values
 */
function patchOf(values) {
  const parent = (/** @type {Field} */ f) => f.path.split('.').slice(0, -1).join('.');
  const changed = values.filter((v) => JSON.stringify(v.before) !== JSON.stringify(v.after));
  const removed = changed.filter((v) => !v.field.optional).map((v) => parent(v.field))
    .filter((path) => path && values.every((v) => parent(v.field) !== path || v.field.optional || v.after == null));
  /** @type {Fields} */
  const patch = {};
  for (const { field, after } of changed) {
    const gone = removed.includes(parent(field));
    const names = (gone ? parent(field) : field.path).split('.');
    const last = /** @type {string} */ (names.pop());
    names.reduce((within, name) => within[name] ??= {}, patch)[last] = gone ? null : after;
  }
  return patch;
}

/**
 * @param {Field} f
 * @param {any} value
 * @param {Settings} settings
 * @param {string} [name] of the input
 * @returns {Control}
 */
function control(f, value, settings, name = f.path) {
  const title = el('span', {}, f.label, covers(settings.shared, name) && sharedTag());
  const hint = f.hint && el('span', { class: 'hint' }, f.hint);
  const labelled = (/** @type {HTMLElement} */ input) => el('label', {}, title, input, hint);
  const input = el('input', { name, placeholder: f.empty, ...verbatim });
  /** @type {Control} */
  let c;
  switch (f.kind) {
    case 'flag':
      Object.assign(input, { type: 'checkbox', checked: Boolean(value) });
      return { element: el('label', { class: 'tick' }, input, title), read: () => input.checked || null };
    case 'number':
      Object.assign(input, { type: 'number', value: value || '' });
      return { element: labelled(input), read: () => Number(input.value) || null };
    case 'list':
      input.value = (value ?? []).join(', ');
      return { element: labelled(input), read: () => orNull(itemsOf(input.value, f)) };
    case 'choice': {
      const select = el('select', { name }, ...Object.entries({ '': f.empty, ...f.choices }).map(([v, label]) => el('option', { value: v, selected: v === value }, label)));
      return { element: labelled(select), read: () => select.value || null };
    }
    case 'port': {
      const select = portSelect(name, value, f.empty, settings.ports ?? []);
      return { element: labelled(select), read: () => select.value || null };
    }
    case 'rows':
      return rows(f, value ?? [], settings);
    case 'password':
      return newPassword(input, labelled(input));
    case 'file': {
      const text = el('textarea', { name, rows: 3, ...verbatim }, value);
      c = { element: el('div', { class: 'stack' }, labelled(text), fileChooser(text)), read: () => text.value.trim() || null };
      break;
    }
    default:
      Object.assign(input, f.secret ? { type: 'password', autocomplete: 'new-password' } : { value: value ?? '' });
      // A space in a secret may be meant: the host says so if it isn't allowed.
      c = { element: labelled(input), read: () => (f.secret ? input.value : input.value.trim()) || null };
  }
  return f.secret ? secret(c, name, covers(settings.secrets, name)) : c;
}

/**
 * itemsOf splits a list. "Lee, Ann" <ann@example.org> is one item.
 * @param {string} text
 * @param {Field} f
 */
function itemsOf(text, f) {
  const item = f.spaces || text.includes('<') ? /(?:"(?:\\.|[^"\\])*"|[^,;])+/g : /[^\s,;]+/g;
  return [...text.matchAll(item)].map(([found]) => found.trim()).filter(Boolean);
}

/** @param {unknown[]} items */
const orNull = (items) => (items.length > 0 ? items : null);

/**
 * secret leaves a value as it is while its input is empty, so removing it takes a box.
 * @param {Control} c
 * @param {string} name
 * @param {boolean} isSet
 * @returns {Control}
 */
function secret(c, name, isSet) {
  const remove = el('input', { type: 'checkbox', name: `remove ${name}` });
  if (isSet) {
    c.element.querySelector('input, textarea')?.setAttribute('placeholder', 'unchanged');
  }
  return {
    element: el('div', {}, c.element, isSet && el('label', { class: 'tick minor' }, remove, 'Remove the current one')),
    read: () => c.read() ?? (remove.checked ? null : undefined),
  };
}

/**
 * newPassword is typed twice. It is trimmed, as it is at the login.
 * @param {HTMLInputElement} input
 * @param {HTMLElement} label
 * @returns {Control}
 */
function newPassword(input, label) {
  const again = el('input', { name: 'again' });
  for (const i of [input, again]) {
    Object.assign(i, { type: 'password', autocomplete: 'new-password', required: true });
  }
  const read = () => {
    if (input.value.trim() !== again.value.trim()) {
      throw new Error('The two passwords differ.');
    }
    return input.value === '' ? undefined : input.value.trim();
  };
  return { element: el('div', { class: 'stack' }, label, el('label', {}, 'Repeat it', again)), read };
}

/**
 * @param {string} name
 * @param {string | undefined} value a port's name or its MAC address
 * @param {string | undefined} empty
 * @param {API.NetworkPort[]} ports
 */
function portSelect(name, value, empty, ports) {
  const options = ports.map((p) => el('option', { value: p.mac === value ? p.mac : p.name }, `${p.name}, ${p.mac}${p.carrier ? '' : ', no cable'}`));
  if (value && !options.some((o) => o.value === value)) {
    options.push(el('option', { value }, `${value}, not found`));
  }
  const select = el('select', { name }, el('option', { value: '' }, empty), ...options);
  select.value = value ?? '';
  return select;
}

/**
 * fileChooser fills a text area from files.
 * @param {HTMLTextAreaElement} text
 */
export function fileChooser(text) {
  const input = el('input', { type: 'file', multiple: true });
  const error = el('span', { class: 'error', role: 'alert' });
  input.addEventListener('change', async () => {
    try {
      text.value = (await Promise.all([...input.files ?? []].map(readText))).join('\n');
      error.textContent = '';
    } catch (failure) {
      input.value = '';
      error.textContent = /** @type {Error} */ (failure).message;
    }
  });
  return el('label', {}, 'Or choose the file', input, error);
}

/**
 * readText uses a FileReader since that, unlike File.text, recognises UTF-16. A DER or PFX file
 * becomes a PEM block, which the host converts.
 * @param {File} file
 * @returns {Promise<string>}
 */
async function readText(file) {
  if (file.size > maxFile) {
    throw new Error(`${file.name} is too large for a key or a certificate.`);
  }
  const bytes = new Uint8Array(await file.arrayBuffer());
  if (bytes[0] === 0x30 && bytes.some((b) => b < 9)) { // an ASN.1 sequence, and not text
    return `-----BEGIN DER-----\n${btoa(String.fromCharCode(...bytes))}\n-----END DER-----`;
  }
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result));
    reader.onerror = () => reject(new Error(`${file.name} can't be read.`));
    reader.readAsText(file);
  });
}

/**
 * rows edits a list of objects, which a merge patch replaces as a whole.
 * @param {Field} f
 * @param {Fields[]} values
 * @param {Settings} settings
 * @returns {Control}
 */
function rows(f, values, settings) {
  /** @type {Set<() => Fields>} */
  const readers = new Set();
  const add = el('button', { type: 'button', onclick: () => row({}).querySelector('select')?.focus() }, `Add a ${f.label.toLowerCase()}`);
  const element = el('div', { class: 'stack' }, add, el('span', { class: 'hint' }, f.hint));
  const row = (/** @type {Fields} */ value) => {
    const cells = (f.columns ?? []).map((c) => ({ path: c.path, ...control(c, value[c.path], settings, `${f.path}.${c.path}`) }));
    const read = () => Object.fromEntries(cells.map((c) => [c.path, c.read()]).filter(([, v]) => v !== null));
    const remove = () => {
      readers.delete(read);
      set.remove();
      add.focus();
    };
    const set = el('fieldset', { class: 'nic port' }, el('legend', {}, f.label), ...cells.map((c) => c.element),
      el('button', { type: 'button', class: 'quiet', onclick: remove }, 'Remove'));
    readers.add(read);
    add.before(set);
    return set;
  };
  values.forEach(row);
  return { element, read: () => orNull([...readers].map((read) => read()).filter((r) => Object.keys(r).length > 0)) };
}
