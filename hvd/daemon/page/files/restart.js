// @ts-nocheck
// A restart of this host, as it is: its virtual machines leave first.
import { ask } from './api.js';
import { form } from './dialog.js';
import { el } from './dom.js';

export function restartHost(host) {
  form({
    title: `Restart host ${host.name}?`,
    text: [host.peer
      ? `Its VMs switch over to host ${host.peer} first, and run there unprotected until host ${host.name} is back: some minutes.`
      : 'Shut down its virtual machines first.'],
    fields: [el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'force' }), 'Force: unprotected VMs go down as in a power cut')],
    yes: 'Restart',
    danger: true,
    act: async ({ force }) => {
      const { waits } = await ask('restartHost', force ? { force: 1 } : {});
      return `Host ${host.name} restarts as soon as it can${waits ? `: ${waits}` : ''}.`;
    },
  });
}
