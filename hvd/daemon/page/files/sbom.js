// What is in the host's image, with versions and licences.
import { el } from './dom.js';
import { open, tell } from './dialog.js';

/** @typedef {{name: string, version?: string, licenses: {expression: string}[]}} Component */

const title = 'Software and licences';

/** showComponents shows the list in a dialog. */
export async function showComponents() {
  /** @type {{components: Component[]} | null} */
  const list = await fetch('/sbom.json').then((answer) => answer.json()).catch(() => null);
  if (list === null) {
    tell(title, "The host doesn't answer.");
    return;
  }
  const rows = list.components.map((c) => el('li', {}, el('b', {}, c.name), el('span', {}, c.version), el('span', {}, c.licenses[0].expression)));
  const dialog = open(title,
    el('p', {}, el('a', { href: '/sbom.json', download: 'duet.cdx.json' }, 'Download the SBOM (CycloneDX)')),
    el('ul', { class: 'rows' }, ...rows),
    el('button', { onclick: () => dialog.close() }, 'Close'));
}
