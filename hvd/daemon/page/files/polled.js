// Resources that a view shows beside the status. One is fetched only while a view asks for it.
import { ask, Failure, pathOf, reason } from './api.js';

const keep = 10_000; // ms that an answer outlasts its last use: a view never opens with an old one

/**
 * Polled has neither data nor an error until the first answer.
 * @template T
 * @typedef {{ data?: T, error?: Failure }} Polled
 */

/** @type {Map<string, Polled<any> & { used: number, came: number, busy?: boolean }>} */
const known = new Map();
let answered = () => {};

/** @param {() => void} redraw is called after each answer */
export function onAnswer(redraw) {
  answered = redraw;
}

/**
 * polled returns the last answer to a GET, and asks again if that is due.
 * @template {Operation} K
 * @param {K} id
 * @param {Params<K>} params
 * @param {number} every ms between requests
 * @param {number} [retry] ms between requests while the host refuses them
 */
export const polled = (id, params, every, retry) => cached(pathOf(id, params), every, () => ask(id, params), retry);

/**
 * cached is polled for what takes more than a plain request.
 * @template T
 * @param {string} name
 * @param {number} every
 * @param {(last?: T) => Promise<T>} load
 * @returns {Polled<T>}
 */
export function cached(name, every, load, retry = keep) {
  const now = Date.now();
  known.forEach((old, key) => old.used < now - keep && known.delete(key));
  const entry = known.get(name) ?? { used: now, came: -Infinity };
  known.set(name, Object.assign(entry, { used: now }));
  if (!entry.busy && now - entry.came >= (entry.error ? Math.min(every, entry.error.status ? retry : keep) : every)) {
    Object.assign(entry, { busy: true, came: Infinity });
    load(entry.data).then(
      (data) => ({ data, error: undefined }),
      (failure) => ({ data: undefined, error: failure instanceof Failure ? failure : new Failure(0, reason(failure)) }),
    ).then((result) => {
      // If it has expired meanwhile, it stays so.
      Object.assign(entry, result, { busy: false, came: Math.min(entry.came, Date.now()) });
      answered();
    });
  }
  return entry;
}

/** expire has everything fetched again, since the user has changed something. */
export const expire = () => known.forEach((entry) => { entry.came = -Infinity; });

/** forget drops all answers: the next user may have another role. */
export const forget = () => known.clear();
