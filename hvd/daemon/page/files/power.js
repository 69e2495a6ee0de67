// Shutting down a host, or the pair.
import { el } from './dom.js';
import { ask } from './api.js';
import { form } from './dialog.js';
import { capital, sentence } from './words.js';

/**
 * @param {string} name
 * @param {API.Host} host the one that serves this page
 */
export function shutDownHost(name, host) {
  const other = name === host.name ? host.peer : host.name;
  shutDown(`Shut down host ${name}?`, (how) => ask('shutDownHost', name === host.name ? {} : { host: name }, how),
    other ? `Its VMs switch over to host ${other} first, and run there unprotected until host ${name} is back.`
      : 'There is no other host that its virtual machines could move to.',
    "Shut down virtual machines that can't move");
}

export function shutDownPair() {
  shutDown('Shut down both hosts?', (how) => ask('shutDownPair', {}, how),
    'All virtual machines shut down, in reverse start order, and then both hosts. Those that run now start again with the hosts.',
    "Shut down this host even if the other one can't take part");
}

/**
 * @param {string} title
 * @param {(how: API.ShutdownRequest) => Promise<API.Shutdown>} send
 * @param {string} text
 * @param {string} forced what force does
 */
function shutDown(title, send, text, forced) {
  form({
    title,
    text: [text, "The web UI can't power a host on again."],
    fields: [el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'force' }), forced)],
    yes: 'Shut down',
    danger: true,
    act: async ({ force }) => sentence(capital((await send({ force: Boolean(force) })).line)),
  });
}
