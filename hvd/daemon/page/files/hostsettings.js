// The settings of either host: a row for each group of fields, and the dialog that changes it.
import { draw, el } from './dom.js';
import { form } from './dialog.js';
import { alertGroups, backupGroups, covers, groups, valueAt } from './hostfields.js';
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
  const entry = entries.find((e) => e.name === chosen) ?? entries[0];
  const choose = (/** @type {string} */ name) => {
    chosen = name;
    showSettings(root, entries, look);
  };
  const tab = (/** @type {Entry} */ e) => el('button', { 'aria-pressed': String(e === entry), onclick: () => choose(e.name) }, `Host ${e.name}`);
  draw(root, [entries.map((e) => e.name), factsOf(entry)], () => [
    el('div', { class: 'title' }, el('h2', {}, `Settings of host ${entry.name}`), entries.length > 1 && el('div', { class: 'tabs' }, ...entries.map(tab))),
    groupRows(groups, entry, look),
  ]);
}

/**
 * @param {HTMLElement} root
 * @param {Entry} entry this host's: the pair shares these settings
 * @param {Look} look
 */
export function showAlertSettings(root, entry, look) {
  draw(root, factsOf(entry), () => [el('h2', {}, 'Alert channels'), groupRows(alertGroups, entry, look)]);
}

/**
 * @param {HTMLElement} root
 * @param {Entry} entry this host's: the pair shares these settings
 * @param {Look} look
 */
export function showBackupSettings(root, entry, look) {
  const { destination } = backupGroups; // the others need one
  draw(root, factsOf(entry), () => [
    el('h2', {}, 'Backup settings'), groupRows(entry.settings?.fields.backup?.url ? backupGroups : { destination }, entry, look),
  ]);
}

const factsOf = (/** @type {Entry} */ { name, error, settings }) => [name, error, settings?.fields, settings?.secrets];

/**
 * @param {Record<string, Group>} list
 * @param {Entry} entry
 * @param {Look} look
 */
export function groupRows(list, entry, look) {
  const { settings, error } = entry;
  if (error || !settings) {
    return el('p', { class: error ? 'trouble' : 'hint' }, error ?? 'Loading …');
  }
  return el('ul', { class: 'groups' }, ...Object.entries(list).map(([id, group]) => el('li', { 'data-group': id },
    el('b', {}, group.title, group.fields.every((f) => covers(settings.shared, f.path)) && sharedTag()),
    el('span', {}, summary(group, settings)),
    changeable(group, settings) && el('button', { 'aria-label': `Edit ${group.title}`, onclick: () => changeGroup(entry, group, look) }, 'Edit'))));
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
    const stored = valueAt(settings.fields, path);
    const value = secret ? covers(settings.secrets, path) && 'set' : stored?.startsWith?.('-----BEGIN') ? 'set' : stored;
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
    title: group.fields.every((f) => covers(entry.settings?.shared, f.path)) ? group.title : `${group.title}: host ${entry.name}`,
    fields: [inputs.element],
    yes: 'Save',
    act: async () => {
      const note = await save(entry, inputs.patch());
      look(); // not awaited: the host may be at another address now
      return note;
    },
  });
}
