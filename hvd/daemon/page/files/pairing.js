// @ts-nocheck
// Pairing: show a code here, or type the one that the other host shows.
import { el } from './dom.js';
import { ask } from './api.js';
import { field, form, open, tell } from './dialog.js';
import { time } from './words.js';

export async function pair(look) {
  const host = await ask('getHost').catch((failure) => failure);
  if (host instanceof Error) {
    tell('Pair with another host', host.message);
    return;
  }
  const d = open(host.peer ? `Replace host ${host.peer}` : 'Pair with another host',
    host.peer && el('p', {}, `Has host ${host.peer} failed for good? Install a new server, cable it to this one, and pair the two here.`),
    el('h3', {}, 'Either enter the other host\'s code here'),
    el('p', {}, 'It is on the other host\'s screen, and in its web UI.'),
    el('div', { class: 'buttons' }, el('button', { class: 'main', onclick: () => { d.close(); type(look); } }, 'Enter pairing code')),
    el('h3', {}, 'or enter this host\'s code there'),
    host.code
      ? el('p', {}, el('strong', { class: 'code' }, host.code), ` until ${time(host.code_until)}`)
      : el('p', {}, 'It shows none at the moment.'),
    el('div', { class: 'buttons' }, el('button', { onclick: () => { d.close(); showCode(look); } }, host.code ? 'Show new pairing code' : 'Show pairing code')),
    el('div', { class: 'buttons' }, el('button', { class: 'quiet', onclick: () => d.close() }, 'Close')));
}

function type(look) {
  form({
    title: 'Pair with another host',
    fields: [field('Code of the other host', 'code', {
      required: true, inputmode: 'numeric', placeholder: '1234-5678', autocomplete: 'off', autofocus: true,
    })],
    yes: 'Pair',
    act: async ({ code }) => {
      const host = await ask('pairHost', {}, { code: code.trim() });
      await look();
      return `Host ${host.name} and host ${host.peer} are a pair now.`;
    },
  });
}

function showCode(look) {
  form({
    title: 'Show a pairing code',
    text: ['For some minutes, whoever knows the code can make a server this one\'s partner.'],
    yes: 'Show code',
    act: async () => {
      const host = await ask('pairHost', {}, {});
      await look();
      return `The code is ${host.code} until ${time(host.code_until)}. Enter it in the other host's web UI.`;
    },
  });
}

export function unpair(host, look) {
  form({
    title: `Unpair from host ${host.peer}?`,
    text: [`No virtual machine is protected any more, until host ${host.name} is paired again. Host ${host.peer} doesn't learn of it: do the same there.`],
    yes: 'Unpair',
    danger: true,
    act: async () => { await ask('unpairHost'); await look(); },
  });
}
