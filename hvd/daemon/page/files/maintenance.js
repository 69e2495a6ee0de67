// Maintenance mode and the restart of either host.
import { ask, Failure } from './api.js';
import { form } from './dialog.js';
import { el } from './dom.js';

/** @type {(name: string, host: API.Host) => string | undefined} */
const otherThan = (name, host) => (name === host.name ? host.peer : host.name);

/**
 * at makes a request for the named host. A partner of release 0.3.0 doesn't take it.
 * @template T
 * @param {string} name
 * @param {API.Host} host the one that serves this page
 * @param {(params: { host?: string }) => Promise<T>} send
 */
const at = (name, host, send) => send(name === host.name ? {} : { host: name }).catch((failure) => {
  throw failure instanceof Failure && failure.status === 501
    ? new Error(`Host ${name} has an older release, which takes this only in its own web UI.`) : failure;
});

/** @type {(name: string, host: API.Host, look: Look) => void} */
export function enterMaintenance(name, host, look) {
  const other = otherThan(name, host);
  form({
    title: `Put host ${name} into maintenance mode?`,
    text: other
      ? [`Its VMs switch over to host ${other}, and run there unprotected until host ${name} exits maintenance mode.`,
        'Once they have left, you can power it off. The mode outlasts a restart.']
      : ['There is no other host for its VMs: shut them down before you power it off.',
        'No VM starts here until the host exits maintenance mode, which outlasts a restart.'],
    yes: 'Enter maintenance mode',
    act: async () => {
      const now = await at(name, host, (params) => ask('drainHost', params));
      await look();
      return now.stuck;
    },
  });
}

/** @type {(name: string, host: API.Host, look: Look) => void} */
export function exitMaintenance(name, host, look) {
  form({
    title: `Take host ${name} out of maintenance mode?`,
    text: [`The VMs get a secondary on host ${name}, and are protected again.`],
    yes: 'Exit maintenance mode',
    act: async () => {
      await at(name, host, (params) => ask('undrainHost', params));
      await look();
    },
  });
}

/** @type {(name: string, host: API.Host) => void} */
export function restartHost(name, host) {
  const other = otherThan(name, host);
  form({
    title: `Restart host ${name}?`,
    text: [other
      ? `Its VMs switch over to host ${other} first, and run there unprotected until host ${name} is back: some minutes.`
      : 'Shut down its virtual machines first.'],
    fields: [el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'force' }), 'Force: unprotected VMs go down as in a power cut')],
    yes: 'Restart',
    danger: true,
    act: async ({ force }) => {
      const how = force ? { force: 1 } : {};
      const { waits } = await at(name, host, (params) => (params.host ? ask('rebootHost', { ...params, ...how }) : ask('restartHost', how)));
      return `Host ${name} restarts as soon as it can${waits ? `: ${waits}` : ''}.`;
    },
  });
}
