// Saves an answer as a file. A link can't fetch it, since audited requests need the page's header.
import { el } from './dom.js';
import { bytes } from './words.js';

const linkLasts = 60_000; // ms; the browser reads the file after the click

/**
 * saveAs streams to the file where the browser can. Others first collect it in their own storage.
 * @param {string} name
 * @param {() => Promise<Response>} get
 * @param {import('./dialog.js').Progress} say
 */
export async function saveAs(name, get, say) {
  // This comes first, since a browser opens its picker only just after a click.
  /** @type {FileSystemFileHandle | undefined} */
  const file = await /** @type {any} */ (window).showSaveFilePicker?.({ suggestedName: name });
  const answer = await get();
  const size = Number(answer.headers.get('Content-Length'));
  let done = 0;
  const body = answer.body?.pipeThrough(new TransformStream({
    transform(piece, next) {
      done += piece.length;
      say(size ? `${bytes(done)} of ${bytes(size)}` : bytes(done), size ? done / size : undefined);
      next.enqueue(piece);
    },
  }));
  if (file) {
    await body?.pipeTo(await file.createWritable());
    return;
  }
  const link = URL.createObjectURL(await new Response(body).blob());
  el('a', { href: link, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(link), linkLasts);
}
