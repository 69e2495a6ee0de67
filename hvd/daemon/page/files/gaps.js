// What a backup or a snapshot lacks: disks that were left out, and sectors that couldn't be read.
import { el } from './dom.js';

const sector = 512; // bytes
const few = 4; // gaps that are named

/** skipField asks to go on past unreadable sectors. */
export const skipField = () => el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'skip' }),
  "Put zeros in the place of sectors that the volume can't read, and name them");

/** @param {API.Gap} gap */
function gapText({ disk, offset = 0, bytes = 0, partly }) {
  const [first, last] = [offset / sector, (offset + bytes) / sector - 1];
  return `${first === last ? `sector ${first}` : `${partly ? 'some of ' : ''}sectors ${first} to ${last}`} of disk ${disk}`;
}

/** @param {{ left_out?: string[], gaps?: API.Gap[] }} copy */
export const lacks = ({ left_out: leftOut, gaps }) => (leftOut || gaps) && el('span', {},
  leftOut && el('small', { class: 'line' }, `Left out: ${leftOut.join(', ')}`),
  gaps && el('small', { class: 'line trouble' },
    `Unreadable, and replaced by zeros: ${gaps.slice(0, few).map(gapText).join(', ')}${gaps.length > few ? `, and ${gaps.length - few} more` : ''}`));
