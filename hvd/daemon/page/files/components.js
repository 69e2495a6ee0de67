// The parts of the pair, as the status lists them.
import { findings, rank } from './parts.js';
import { capital, sentence } from './words.js';

/** @type {Record<string, string>} */
const kinds = {
  host: 'Host', cable: 'Cable', network: 'Client network', path: 'Storage path', volume: 'Volume', space: 'Free space',
  clock: 'Clock', ups: 'UPS', certificate: 'Certificate', update: 'Update', settings: 'Settings', backup: 'Backups',
  mirror: 'Mirror', disk: 'Disk', witness: 'Witness',
};

/**
 * componentsOf returns those of one kind.
 * @param {Status} status
 * @param {string} kind
 * @param {string} [host] only that host's; '': only the pair's
 */
export const componentsOf = ({ components = [] }, kind, host) => components.filter((c) => c.kind === kind && (host === undefined || (c.host ?? '') === host));

/**
 * @param {API.Component} component
 * @param {boolean} [withHost]
 */
export function nameOf({ kind, host, name }, withHost = true) {
  const what = (name && { mirror: capital(name), disk: `Disk ${name}`, space: name === 'spool' && 'Backup spool' }[kind]) || (kinds[kind] ?? capital(kind));
  if (!host || !withHost) {
    return what;
  }
  return kind === 'host' ? `Host ${host}` : `${what}, host ${host}`;
}

/**
 * @param {API.Component} component
 * @param {boolean} [withHost]
 */
export const findingOf = (component, withHost) => ({ ...component, name: nameOf(component, withHost), text: sentence(capital(component.text)) });

/**
 * listComponents lists those with a fault first.
 * @param {API.Component[]} components
 * @param {boolean} [withHost]
 */
export const listComponents = (components, withHost) => findings(components.map((c) => findingOf(c, withHost))
  .sort((a, b) => rank(a.state) - rank(b.state)));
