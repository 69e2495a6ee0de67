// The settings of either host: a row for each group of fields, and the dialog that changes it.
import { draw, el } from './dom.js';
import { form } from './dialog.js';
import { covers, groups, valueAt } from './hostfields.js';
import { hostForm, sharedTag } from './hostform.js';
import { save } from './hoststore.js';

/** @typedef {import('./hoststore.js').Entry} Entry */
/** @typedef {import('./hostfields.js').Group} Group */

let chosen = ''; // the host whose settings are shown

/**
 * @param {HTMLElement} root
 * @param {Entry[]} entries
 * @param {Look} look
 */
export function showSettings(root, entries, look) {
  root.hidden = !entries[0]?.settings;
  if (root.hidden) {
    draw(root, null, () => []);
    return;
  }
  const entry = entries.find((e) => e.name === chosen) ?? entries[0];
  const { settings, error } = entry;
  const choose = (/** @type {string} */ name) => {
    chosen = name;
    showSettings(root, entries, look);
    /** @type {HTMLElement | null} */ (root.querySelector('[aria-pressed=true]'))?.focus();
  };
  const tab = (/** @type {Entry} */ e) => el('button', { 'aria-pressed': String(e === entry), onclick: () => choose(e.name) }, `Host ${e.name}`);
  draw(root, [entries.map((e) => e.name), entry.name, error, settings?.fields, settings?.secrets], () => [
    el('div', { class: 'title' }, el('h2', {}, 'Settings'), entries.length > 1 && el('div', { class: 'buttons tabs' }, ...entries.map(tab))),
    error || !settings
      ? el('p', { class: 'trouble' }, error)
      : el('ul', { class: 'groups' }, ...Object.entries(groups).map(([id, group]) => el('li', { 'data-group': id },
        el('b', {}, group.title, group.fields.every((f) => covers(settings.shared, f.path)) && sharedTag()),
        el('span', {}, summary(group, settings)),
        changeable(group, settings) && el('button', { class: 'quiet', 'aria-label': `Change ${group.title}`, onclick: () => changeGroup(entry, group, look) }, 'Change')))),
  ]);
}

/**
 * @param {Group} group
 * @param {Settings} settings
 */
const changeable = (group, settings) => group.fields.some((f) => !f.once || !valueAt(settings.fields, f.path));

/**
 * summary is what is set in a group, in one line.
 * @param {Group} group
 * @param {Settings} settings
 */
export function summary({ fields, empty }, settings) {
  const parts = fields.map(({ path, label, kind, secret, columns }) => {
    const value = secret ? covers(settings.secrets, path) && 'set' : valueAt(settings.fields, path);
    if (!value || kind === 'flag') {
      return value && label;
    }
    const row = (/** @type {Fields} */ v) => columns?.map((c) => v[c.path]).filter(Boolean).join(' ');
    const text = [value].flat().map((v) => row(v) ?? String(v).replace(/^(\w{16})\w{48}\s*$/, '$1…')).join(', ');
    return fields.length > 1 ? `${label}: ${text}` : text.replace(/^set$/, 'Set');
  });
  return parts.filter(Boolean).join(' · ') || empty;
}

/**
 * changeGroup opens the dialog for a group of a host's settings.
 * @param {Entry} entry
 * @param {Group} group
 * @param {Look} look
 */
export function changeGroup(entry, group, look) {
  if (!entry.settings) {
    return;
  }
  const inputs = hostForm(group.fields, entry.settings);
  form({
    title: `${group.title}: host ${entry.name}`,
    fields: [inputs.element],
    yes: 'Save',
    act: async () => {
      const note = await save(entry, inputs.patch());
      look(); // not awaited: the host may be at another address now
      return note;
    },
  });
}
