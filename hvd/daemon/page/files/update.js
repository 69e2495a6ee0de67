// @ts-nocheck
// Updates of this host: the upload of a bundle, and the restart with it.
import { $, draw, el } from './dom.js';
import { ask, upload } from './api.js';
import { field, form } from './dialog.js';
import { polled } from './polled.js';
import { bytes } from './words.js';

const every = 3000; // ms between questions

// phases are the API's; each says what is going on.
const phases = {
  idle: () => 'No update is pending.',
  receiving: () => 'An update is being uploaded.',
  staged: (u) => `Version ${u.next} is staged, and runs after a restart.`,
  leaving: (u) => `Version ${u.next} is next: this host's VMs switch over to the other one.`,
  restarting: (u) => `This host restarts with version ${u.next}.`,
  restart: () => 'This host restarts once its VMs have left it.',
  trial: (u) => `Version ${u.next} is on trial. If the host is less healthy than before, it rolls back by itself.`,
};

export function showUpdate(host, look) {
  const { data: update, error } = polled('getUpdate', {}, every);
  $('#updates').hidden = error ? error.status === 404 : !update; // a host that takes none
  const { phase, next, waits, last, failed, trouble = error?.message, schedule } = update ?? {};
  draw($('#update'), { phase, next, waits, last, failed, trouble, schedule, peer: host.peer }, () => [
    phase in phases && el('p', {}, phases[phase](update)),
    waits && el('p', { class: 'hint' }, waits),
    last && el('p', { class: failed ? 'trouble' : 'hint' }, last),
    trouble && el('p', { class: 'trouble' }, trouble),
    schedule && el('p', { class: 'hint' }, schedule),
    el('div', { class: 'buttons operator' },
      phase === 'staged' && el('button', { class: 'main', onclick: () => restart(host, update, look) }, `Restart with version ${next}`),
      (phase === 'idle' || phase === 'staged') && !trouble && el('button', { onclick: () => send(look) }, 'Upload update')),
  ]);
}

function send(look) {
  form({
    title: 'Upload update',
    text: ['Nothing changes until you restart the host with it. A file that isn\'t Duet\'s is refused.'],
    fields: [field('Update', 'bundle', { type: 'file', accept: '.gaf', required: true }, 'A file that ends in .gaf'),
      el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'again' }), 'Accept it even if this host has rolled it back before')],
    yes: 'Upload',
    act: async ({ bundle, again }, say, closed) => {
      await upload('sendUpdate', again ? { again: 1 } : {}, bundle, (part) => {
        say(part < 1 ? `${Math.floor(100 * part)} % of ${bytes(bundle.size)}` : 'Verifying …', part);
      }, closed);
      await look();
    },
  });
}

function restart(host, update, look) {
  form({
    title: `Restart host ${host.name} with version ${update.next}?`,
    text: [host.peer
      ? `Its VMs switch over to host ${host.peer} first, and run there unprotected until host ${host.name} is back: some minutes.`
      : 'It restarts once no virtual machine runs on it: there is no other host that they could move to. Shut them down first.',
    'If it is less healthy than before, it rolls back by itself.',
    host.peer && `Update host ${host.peer} afterwards, in its own web UI.`].filter(Boolean),
    yes: 'Restart',
    danger: !host.peer,
    act: async () => { await ask('tryUpdate'); await look(); },
  });
}
