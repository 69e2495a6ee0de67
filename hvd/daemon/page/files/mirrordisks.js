// The hosts' own disks, as the forms of a mirror describe and offer them.
import { el, say } from './dom.js';
import { hint } from './parts.js';
import { bytes, moment, sentence } from './words.js';

/** @param {API.MirrorLabel} label */
function stateOf({ state, replaced, partial, stale, conflict }) {
  return (replaced && 'replaced by another disk') || (partial && 'incomplete') || (stale && 'stale') || (conflict && 'in conflict')
    || ({ paired: 'current', sole: 'the only current disk' }[state] ?? state);
}

/** @param {string} volume a mirror's ID */
export const mirrorName = (volume) => `mirror ${volume.slice(0, 8)}`;

/** @param {{ last_write?: string }} disk */
export const lastWrite = ({ last_write: at }) => `last write: ${at ? moment(at) : 'unknown'}`;

/**
 * contentOf is what a disk holds, or nothing if it is blank.
 * @param {API.LocalDisk} disk
 */
export const contentOf = ({ holds, mirror }) => (mirror ? `${mirrorName(mirror.volume)} (${stateOf(mirror)}; ${lastWrite(mirror)})` : holds);

/** @param {API.LocalDisk} d */
export const describe = (d) => `${d.device} of host ${d.host} (${[d.model, bytes(d.bytes)].filter(Boolean).join(', ')}) ${d.holds ? `holds ${contentOf(d)}` : 'is blank'}.`;

/** @param {API.LocalDisk} d */
export const warningOf = ({ health }) => (health ? `Health warning: ${sentence(health)}` : '');

/**
 * diskSelect offers disks by their index in all, except boot disks. None is chosen in advance.
 * @param {string} label
 * @param {API.LocalDisk[]} all
 * @param {string} [host] only its disks
 */
export function diskSelect(label, all, host) {
  const options = all.flatMap((d, i) => (d.boot || (host && d.host !== host) ? [] : el('option', { value: i }, [
    host ? d.device : `Host ${d.host}: ${d.device}`, bytes(d.bytes), d.health && 'health warning', d.holds ? `holds ${contentOf(d)}` : 'blank', d.model, d.serial,
  ].filter(Boolean).join(', '))));
  // A closed list cuts its option off, so the rest is repeated below it.
  const [content, warning] = [el('span', { class: 'hint', hidden: true }), el('span', { class: 'trouble', hidden: true })];
  const select = el('select', { name: `disk ${host ?? ''}`.trim(), required: true },
    el('option', { value: '' }, options.length > 0 ? 'Choose a disk' : 'None found besides the boot disk'), ...options);
  select.addEventListener('input', () => {
    const d = select.value ? all[Number(select.value)] : undefined;
    say(content, d?.mirror ? `It holds ${contentOf(d)}.` : '');
    say(warning, d ? warningOf(d) : '');
    [content.hidden, warning.hidden] = [!content.textContent, !warning.textContent];
  });
  return el('label', {}, label, select, content, warning);
}

/**
 * earlierMirrors returns the IDs of the mirrors on these disks, the last written one first.
 * @param {API.LocalDisk[]} all
 */
export function earlierMirrors(all) {
  const labels = all.flatMap((d) => (d.boot ? [] : d.mirror ?? []));
  const at = (/** @type {API.MirrorLabel} */ label) => Date.parse(label.last_write ?? '') || 0;
  return [...new Set(labels.sort((a, b) => at(b) - at(a)).map((label) => label.volume))];
}

/**
 * adoptionChoice offers the earlier mirrors ahead of a new one, whose inputs it hides meanwhile.
 * Its field "volume" is empty for a new mirror.
 * @param {API.LocalDisk[]} all
 * @param {HTMLFieldSetElement} fresh the inputs of a new mirror
 */
export function adoptionChoice(all, fresh) {
  const select = el('select', { name: 'volume' },
    ...earlierMirrors(all).map((id) => el('option', { value: id }, `Keep the VMs and data of ${mirrorName(id)}`)),
    el('option', { value: '' }, 'Create a new, empty mirror'));
  const details = el('div', { class: 'stack' });
  const show = () => {
    const adopts = Boolean(select.value);
    [details.hidden, fresh.hidden, fresh.disabled] = [!adopts, adopts, adopts];
    details.replaceChildren(...all.filter((d) => d.mirror?.volume === select.value).map((d) => el('p', {}, `${describe(d)} ${warningOf(d)}`.trim())),
      hint('Nothing is erased. You may use the witness that this mirror had.'));
  };
  select.addEventListener('input', show);
  show();
  return [el('label', {}, 'Earlier mirror', select), details];
}
