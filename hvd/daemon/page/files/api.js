// Talks to the host's API with the session's cookie. The header Duet-Page shows that a request comes from this page and not
// from another site.
import { routes } from './operations.js';

const header = { 'Duet-Page': '1' };

/** Failure is a request that was refused or got no answer. */
export class Failure extends Error {
  /**
   * @param {number} status HTTP's, or 0
   * @param {string} line
   * @param {string} [code] the answer's reason
   * @param {string} [hostKey] the fingerprint that an SFTP server has shown, if that is the reason
   */
  constructor(status, line, code, hostKey) {
    super(line);
    this.code = code;
    this.hostKey = hostKey;
    this.status = status;
  }
}

/**
 * reason is what an error says.
 * @param {unknown} failure
 */
export const reason = (failure) => (failure instanceof Error ? failure.message : String(failure));

// patience is how long an answer may take, in ms: the host's own limit is 90 s.
const patience = 100_000;

/**
 * pathOf fills in the wildcards of an operation's route. The other parameters become its query.
 * @template {Operation} K
 * @param {K} id
 * @param {Params<K>} [params]
 */
export function pathOf(id, params) {
  const query = new URLSearchParams(Object.entries(params ?? {}).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])));
  const path = routes[id][1].replace(/{(\w+)}/g, (_, name) => {
    const value = query.get(name) ?? '';
    query.delete(name);
    return encodeURIComponent(value);
  });
  return String(query) ? `${path}?${query}` : path;
}

/** @type {<K extends Operation>(id: K, params?: Params<K>) => WebSocket} */
export const connect = (id, params) => new WebSocket(`wss://${location.host}${pathOf(id, params)}`);

/**
 * request makes a request, with a form, bytes or JSON as its body if there is one, and returns the answer.
 * @template {Operation} K
 * @param {K} id
 * @param {Params<K>} [params]
 * @param {In<K>} [body]
 * @param {AbortSignal} [signal]
 */
export async function request(id, params, body, signal = AbortSignal.timeout(patience)) {
  /** @type {Record<string, string>} */
  const headers = { ...header };
  /** @type {RequestInit} */
  const options = { method: routes[id][0], headers, signal, cache: 'no-store' };
  if (body instanceof FormData || body instanceof Blob) {
    options.body = body;
  } else if (body !== undefined) {
    headers['Content-Type'] = 'application/json';
    options.body = typeof body === 'string' ? body : JSON.stringify(body);
  }
  let answer;
  try {
    answer = await fetch(pathOf(id, params), options);
  } catch {
    throw new Failure(0, "This host doesn't answer.");
  }
  if (!answer.ok) {
    throw refusal(await answer.text().catch(() => ''), answer.status);
  }
  return answer;
}

/**
 * ask makes a request and returns the JSON of the answer.
 * @template {Operation} K
 * @param {K} id
 * @param {Params<K>} [params]
 * @param {In<K>} [body]
 * @param {number} [limit] ms
 * @returns {Promise<Out<K>>}
 */
export async function ask(id, params, body, limit = patience) {
  const answer = await request(id, params, body, AbortSignal.timeout(limit));
  const text = await answer.text().catch(() => '');
  return JSON.parse(text || '{}');
}

/**
 * refusal is what an error's body says.
 * @param {string} text
 * @param {number} status
 */
function refusal(text, status) {
  try {
    const body = JSON.parse(text);
    return new Failure(status, body.error, body.reason, body.host_key);
  } catch {
    return new Failure(status, `The host answers with HTTP status ${status}.`);
  }
}

/**
 * upload sends a file until signal ends that, and tells progress from 0 to 1 meanwhile. It returns the answer's JSON.
 * @template {Operation} K
 * @param {K} id
 * @param {Params<K>} params
 * @param {Blob} file
 * @param {(part: number) => void} progress
 * @param {AbortSignal} signal
 * @returns {Promise<Out<K>>}
 */
export function upload(id, params, file, progress, signal) {
  return new Promise((resolve, reject) => {
    const r = new XMLHttpRequest(); // fetch tells no progress of what it sends
    r.open(routes[id][0], pathOf(id, params));
    r.setRequestHeader('Duet-Page', '1');
    r.upload.addEventListener('progress', (e) => progress(e.loaded / Math.max(1, e.total)));
    r.addEventListener('error', () => reject(new Failure(0, 'The connection broke off while the file was sent.')));
    r.addEventListener('abort', () => reject(signal.reason));
    signal.addEventListener('abort', () => r.abort());
    r.addEventListener('load', () => {
      if (r.status >= 200 && r.status < 300) {
        resolve(r.responseText === '' ? {} : JSON.parse(r.responseText));
      } else {
        reject(refusal(r.responseText, r.status));
      }
    });
    r.send(file);
  });
}
