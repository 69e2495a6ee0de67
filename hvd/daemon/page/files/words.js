// Numbers, times and sentences for people. Times are in the zone of whoever looks at the page.

const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
const date = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'long' });
const longDate = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'long', year: 'numeric' });
const shortDate = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
const weekday = new Intl.DateTimeFormat('en-GB', { weekday: 'long' });

const minute = 60; // s
const hour = 60 * minute;
const day = 24 * hour;

/** @typedef {string | number | Date} When */

/**
 * time is a time of today as 14:02, another as 2 March, 14:02.
 * @param {When} at
 */
export function time(at) {
  const t = new Date(at);
  return (t.toDateString() === new Date().toDateString() ? '' : `${date.format(t)}, `) + clock.format(t);
}

/** @param {number} at */
export const timeOfDay = (at) => clock.format(at);

/** @param {number} at */
export const dateOf = (at) => shortDate.format(at);

/**
 * dayOf is the day of a time: Today, Yesterday, a day of the last week as Tuesday, another as 2 March, or 2 March 2025.
 * @param {When} at
 * @param {Date} [now]
 */
export function dayOf(at, now = new Date()) {
  const t = new Date(at);
  const midnight = (/** @type {Date} */ d) => new Date(d).setHours(0, 0, 0, 0);
  const ago = Math.round((midnight(now) - midnight(t)) / (1000 * day)); // a day may have 23 or 25 hours
  if (ago === 0) {
    return 'Today';
  }
  if (ago === 1) {
    return 'Yesterday';
  }
  if (ago > 1 && ago < 7) {
    return weekday.format(t);
  }
  return t.getFullYear() === now.getFullYear() ? date.format(t) : longDate.format(t);
}

/**
 * span says from when to when something was: Tuesday, 14:02 to 14:09. Either end may not be known.
 * @param {When | undefined} from
 * @param {When | undefined} to
 * @param {Date} [now]
 */
export function span(from, to, now = new Date()) {
  const of = (/** @type {When} */ at) => `${dayOf(at, now)}, ${clock.format(new Date(at))}`;
  const within = (/** @type {When} */ at) => of(at).replace(/^(Today|Yesterday)/, (day) => day.toLowerCase());
  if (from === undefined) {
    return to === undefined ? '' : `Until ${within(to)}`;
  }
  if (to === undefined) {
    return `Since ${within(from)}`;
  }
  if (new Date(from).toDateString() !== new Date(to).toDateString()) {
    return `${of(from)} to ${within(to)}`;
  }
  const end = clock.format(new Date(to));
  return end === clock.format(new Date(from)) ? of(from) : `${of(from)} to ${end}`;
}

/**
 * moment is a day and its time: Yesterday, 14:02.
 * @param {When} at
 */
export const moment = (at) => span(at, at);

/**
 * several is a count with its noun: 1 VM, 2 VMs.
 * @param {number} n
 * @param {string} noun
 */
export const several = (n, noun) => `${n} ${noun}${n === 1 ? '' : 's'}`;

/**
 * milliseconds has two digits or more: 0.25 ms, 3.2 ms, 140 ms, 4.1 s.
 * @param {number} ms
 */
export function milliseconds(ms) {
  const [n, unit] = ms >= 1000 ? [ms / 1000, 's'] : [ms, 'ms'];
  return `${Number(n.toFixed(n < 1 ? 2 : Number(n < 10)))} ${unit}`;
}

/**
 * lasting is how long something takes or has lasted, roughly: 3 days, 5 hours, 12 minutes.
 * @param {number} seconds
 */
export function lasting(seconds) {
  if (seconds >= 2 * day) {
    return several(Math.floor(seconds / day), 'day');
  }
  if (seconds >= 2 * hour) {
    return several(Math.floor(seconds / hour), 'hour');
  }
  return seconds >= minute ? several(Math.floor(seconds / minute), 'minute') : 'less than a minute';
}

/**
 * timeLeft is an estimate, rounded up to minutes: about 2 hours 5 minutes left.
 * @param {number} seconds
 */
export function timeLeft(seconds) {
  if (seconds < minute) {
    return 'less than a minute left';
  }
  const minutes = Math.ceil(seconds / minute);
  const parts = [minutes >= 60 && several(Math.floor(minutes / 60), 'hour'), minutes % 60 > 0 && several(minutes % 60, 'minute')];
  return `about ${parts.filter(Boolean).join(' ')} left`;
}

/**
 * stamp is a time to the second, as duet logs prints it: 2026-03-02 14:02:05. Swedes write it so.
 * @param {When} at
 */
export const stamp = (at) => new Date(at).toLocaleString('sv-SE');

/**
 * sentence joins what a line of the API says and since when, as duet status does.
 * @param {string} line
 * @param {When} [since]
 */
export function sentence(line, since) {
  return (line + (since ? ` since ${time(since)}` : '')).replace(/\.$/, '') + '.';
}

/** @param {string} text */
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/**
 * list joins names: "a, b and c".
 * @param {string[]} names
 */
export function list(names) {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
}

/** @param {number} n */
export function bytes(n) {
  const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'];
  let u = 0;
  for (; n >= 1024 && u < units.length - 1; u++) {
    n /= 1024;
  }
  return `${n >= 10 || u === 0 || Number.isInteger(n) ? Math.round(n) : n.toFixed(1)} ${units[u]}`;
}

/**
 * pageOf is the address of the current view on a host.
 * @param {string} address
 */
export function pageOf(address) {
  return `https://${address.includes(':') ? `[${address}]` : address}:${location.port || 443}/${location.hash}`;
}
