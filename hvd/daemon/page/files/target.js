// Choosing the volume: the host lists a target's units, checks one, and formats it after asking.
import { el } from './dom.js';
import { ask } from './api.js';
import { certain, form, inlineForm } from './dialog.js';
import { groups } from './hostfields.js';
import { hostForm } from './hostform.js';
import { save } from './hoststore.js';
import { reportRows } from './storage.js';
import { bytes, capital, sentence } from './words.js';

/** @typedef {import('./hoststore.js').Entry} Entry */

/**
 * chooseVolume returns the form for that. done is called when the volume is saved.
 * @param {Entry} entry
 * @param {Settings} settings
 * @param {() => void} done
 */
export function chooseVolume(entry, settings, done) {
  const fields = groups.volume.fields.filter((f) => !['volume.target', 'volume.lun'].includes(f.path));
  const inputs = hostForm(fields, { ...settings, fields: {}, secrets: [], shared: [] });
  const units = el('ul', { class: 'units' });
  const report = el('div', { class: 'stack' });
  const clear = () => [units, report].forEach((e) => e.replaceChildren());
  let edits = 0;
  inputs.element.addEventListener('input', () => { // what was found belongs to the old address
    edits++;
    clear();
  });

  /** @param {Fields} volume */
  const use = async (volume) => {
    // A merge patch would keep the old volume's other fields, such as its secret.
    const cleared = entry.settings?.fields.volume ? groups.volume.fields.map((f) => [f.path.split('.')[1], null]) : [];
    await save(entry, { volume: { ...Object.fromEntries(cleared), ...volume } });
    done();
  };
  /** @param {Fields} volume */
  const check = async (volume) => {
    report.replaceChildren();
    const before = edits;
    const result = await ask('checkUnit', {}, volume);
    if (edits === before) {
      report.replaceChildren(...reportOf(volume, result, use));
    }
  };
  const discover = async () => {
    clear();
    const before = edits;
    const { volume: portal = {} } = inputs.patch();
    const found = await ask('discoverUnits', {}, portal) ?? [];
    if (found.length === 0) {
      throw new Error(`${portal.portal} offers this host no LUN. Allow both hosts at the target.`);
    }
    if (edits === before) {
      units.replaceChildren(...found.map(({ target, lun, size_bytes: size, error }) => el('li', {}, error
        ? el('p', {}, el('b', {}, target), ' ', el('span', { class: 'error' }, error))
        : inlineForm({
          fields: [el('p', {}, el('b', {}, target), el('br'), `LUN ${lun}${size ? `, ${bytes(size)}` : ''}`)],
          yes: 'Check',
          act: () => check({ ...portal, target, lun }),
        }))));
    }
  };
  return el('div', { class: 'stack' }, inlineForm({ fields: [inputs.element], yes: 'Find LUNs', act: discover }), units, report);
}

/**
 * reportOf shows a check's result, and offers what can be done with the unit.
 * @param {Fields} volume
 * @param {API.UnitCheck} result
 * @param {(volume: Fields) => Promise<void>} use
 */
function reportOf(volume, { rows, verdict, ok, content }, use) {
  const unit = `LUN ${volume.lun} of ${volume.target}`;
  // The row "volume" says that a unit isn't Duet's, which is no problem of an empty one.
  const problems = (rows ?? []).filter((r) => r.trouble && (r.name !== 'volume' || content === 'duet'));
  const parts = [el('h4', {}, `Check of ${unit}`), reportRows(problems), el('details', {}, el('summary', {}, 'Full report'), reportRows(rows ?? [])),
    el('p', {}, content === 'empty' ? `The LUN is empty, and the check found ${problems.length > 0 ? 'these problems' : 'no problem'}.` : sentence(capital(verdict)))];
  if (content === 'empty') {
    return [...parts, el('p', { class: 'buttons' }, el('button', { class: 'main', onclick: () => format(unit, volume, use) }, 'Format'))];
  }
  if (content !== 'duet') {
    return [...parts, el('p', { class: 'error', role: 'alert' }, 'This LUN holds other data, which Duet never overwrites. Choose an empty one.')];
  }
  return [...parts, inlineForm({
    fields: [el('p', {}, 'It is a Duet volume already, and keeps its virtual machines.')],
    yes: ok ? 'Use this volume' : 'Use it despite the problems',
    act: () => use(volume),
  })];
}

/**
 * @param {string} unit
 * @param {Fields} volume
 * @param {(volume: Fields) => Promise<void>} use
 */
function format(unit, volume, use) {
  let formatted = false; // so that a second try after a refused save doesn't format again
  form({
    title: 'Format this LUN?',
    text: [`${unit} at ${volume.portal} becomes the volume for the disks of all virtual machines.`],
    fields: [certain('No other computer uses this LUN.')],
    yes: 'Format',
    danger: true,
    act: async () => {
      if (!formatted) {
        await ask('formatUnit', {}, volume);
        formatted = true;
      }
      await use(volume);
    },
  });
}
