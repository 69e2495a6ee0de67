// Files that the host reads where they are, in this browser or on a web server, since it is the host that knows their formats.
// What goes over the WebSocket is api.ImportRequest and api.ImportStep.
import { $, el } from './dom.js';
import { connect } from './api.js';
import { field } from './dialog.js';
import { bytes, lasting } from './words.js';

/**
 * Source is files, the one that names the others first, or a URL.
 * @typedef {{ files: File[], url?: string }} Source
 */

/**
 * chooser is the part of a form that asks for a source.
 * @param {string} label
 * @param {string} hint
 * @param {boolean} several
 */
export function chooser(label, hint, several) {
  const files = field(label, 'files', { type: 'file', multiple: several }, hint);
  const url = field('Or a URL', 'url', { type: 'url', autocomplete: 'off', autocapitalize: 'off', placeholder: 'http://' }, 'This host fetches it from there.');
  // Of the two, the last one that was given counts.
  files.addEventListener('change', () => { $('input', url).value = ''; });
  url.addEventListener('input', () => { $('input', files).value = ''; });
  return {
    element: el('div', { class: 'stack' }, files, url),
    /** @returns {Source} */
    read: () => {
      const source = { files: leading([...$('input', files).files]), url: $('input', url).value.trim() };
      if (source.files.length === 0 && !source.url) {
        throw new Error('Choose a file, or give a URL.');
      }
      return source;
    },
  };
}

/**
 * leading puts the file first that names the others: the description of a VM, or that of a VMDK, which is smaller than its parts.
 * @param {File[]} files
 */
function leading(files) {
  const rank = (/** @type {File} */ f) => [/\.ov[af]$/i, /\.vmx$/i, /\.vmdk$/i, /(?<!\.(mf|cert|nvram))$/i, /$/].findIndex((kind) => kind.test(f.name));
  return files.sort((a, b) => rank(a) - rank(b) || a.size - b.size);
}

/**
 * read has the host read a source, and returns what it has found. With vm and disks these get the images, and are returned as filled.
 * @param {Source} source
 * @param {API.ImportRequest} request
 * @param {import('./dialog.js').Progress} say
 * @param {AbortSignal} signal breaks it off
 * @returns {Promise<Found & { filled: API.Disk[] }>}
 */
export function read({ files, url }, request, say, signal) {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const socket = connect('openImport');
    const fail = (/** @type {unknown} */ why) => {
      reject(why);
      socket.close();
    };
    /** @type {API.Disk[]} */
    const filled = [];
    const progress = pace(say);
    signal.addEventListener('abort', () => fail(signal.reason));
    socket.addEventListener('close', () => reject(new Error('The connection to this host broke off.')));
    socket.addEventListener('open', () => socket.send(JSON.stringify({ ...request, url, files: files.map((f) => ({ name: f.name, size_bytes: f.size })) })));
    socket.addEventListener('message', (e) => {
      /** @type {ImportStep} */
      const step = JSON.parse(e.data);
      if (step.read) {
        const { file, at, bytes: n } = step.read;
        files[file].slice(at, at + n).arrayBuffer().then((part) => socket.send(part),
          () => fail(new Error(`${files[file].name} can't be read: it may have been changed or removed. Choose it again.`)));
      } else if (step.progress) {
        progress(step.progress);
      } else if (step.filled) {
        filled.push(step.filled);
      } else if (step.found) {
        resolve({ ...step.found, filled });
      } else if (step.error) {
        fail(new Error(step.error));
      }
    });
  });
}

/**
 * pace says how far a disk is and, by the speed so far, how long its rest takes.
 * @param {import('./dialog.js').Progress} say
 */
export function pace(say) {
  let [current, begun, first] = ['', 0, 0];
  return (/** @type {NonNullable<ImportStep['progress']>} */ { disk, done_bytes: done, size_bytes: size, verifying }) => {
    const what = verifying ? `Checksum of disk ${disk}` : `Disk ${disk}`;
    if (what !== current) {
      [current, begun, first] = [what, Date.now(), done]; // a resumed import doesn't start at 0
    }
    const [part, took] = [Math.min(1, done / Math.max(1, size)), (Date.now() - begun) / 1000];
    const rest = done - first > size / 100 && part < 1 && took > 3 ? `, ${lasting(took * (size - done) / (done - first))} left` : '';
    say(`${what}: ${Math.floor(100 * part)} % of ${bytes(size)}${rest}${part === 1 ? '. The host finishes it …' : ''}`, part);
  };
}

/**
 * diskSize is that of the smallest disk for an image.
 * @param {number} size in bytes
 */
export const diskSize = (size) => Math.max(2 ** 20, Math.ceil(size / 4096) * 4096);
