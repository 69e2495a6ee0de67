// Sizes in forms. They may have a unit, as on the command line: 4GB, 1.5G, 512 MiB.
import { bytes } from './words.js';

export const MiB = 2 ** 20;
export const GiB = 2 ** 30;

/**
 * sizeOf returns bytes, rounded up to MiB, or NaN.
 * @param {string} text
 * @param {number} unit of a number without one
 */
export function sizeOf(text, unit) {
  const [, number, letter] = /^(\d*\.\d+|\d+)\s*(?:([kmgt])i?b?)?$/.exec(text.trim().toLowerCase()) ?? [];
  return Math.ceil(Number(number) * (letter ? 1024 ** ('kmgt'.indexOf(letter) + 1) : unit) / MiB) * MiB;
}

/**
 * sized returns the properties of an input that takes only a size.
 * @param {number} unit of a number without one
 * @param {number} [min] bytes
 * @param {number} [max] bytes
 */
export const sized = (unit, min = MiB, max = 2 ** 53) => ({
  autocomplete: 'off',
  oninput: (/** @type {{ target: HTMLInputElement }} */ { target }) => {
    const n = target.value ? sizeOf(target.value, unit) : min;
    target.setCustomValidity((Number.isNaN(n) && 'Enter a size such as 4 GB or 1.5G.')
      || (n < min && `${bytes(n)} is too small: the minimum is ${min % GiB ? `${Math.ceil(min / MiB)} MiB` : `${min / GiB} GiB`}.`)
      || (n > max && `The maximum is ${bytes(max)}.`) || '');
  },
});
