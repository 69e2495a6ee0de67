// Small things that this browser remembers over a reload. Where it may store nothing, they last
// until then.

/** @type {Map<string, unknown>} */
const values = new Map();

/**
 * @param {string} key
 * @returns {any} what was remembered, or null
 */
export function recall(key) {
  try {
    return values.get(key) ?? JSON.parse(localStorage.getItem(key) ?? 'null');
  } catch {
    return null;
  }
}

/**
 * @param {string} key
 * @param {unknown} value
 */
export function remember(key, value) {
  values.set(key, value);
  try {
    localStorage.setItem(key, JSON.stringify(value));
  } catch {
    // storage is switched off or full
  }
}
