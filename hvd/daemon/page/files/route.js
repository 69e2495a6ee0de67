// The views' addresses. They are in the URL's fragment, which outlasts a reload and the login.
import { $, say } from './dom.js';

/**
 * @typedef {object} Route
 * @property {string} view as the attribute data-in names it
 * @property {string} title
 * @property {string} [why] there is nothing to show, in the view "nothing"
 * @property {string} [vm]
 * @property {string} [span] of the VM's graphs
 */

/** The titles of the views whose address is their name. */
const titles = new Map([
  ['overview', 'Overview'], ['vms', 'Virtual machines'], ['hosts', 'Hosts'], ['storage', 'Storage'], ['backups', 'Backups'],
  ['events', 'Events'], ['events/alerts', 'Events'], ['events/audit', 'Events'],
  ['settings', 'Settings'], ['settings/alerts', 'Settings'], ['settings/users', 'Settings'],
]);

export const spans = ['hour', 'day', 'month'];

/**
 * vmLink is the address of a VM's view.
 * @param {string} name
 * @param {string} [span]
 */
export const vmLink = (name, span = 'hour') => `#/vms/${name}${span === 'hour' ? '' : `/${span}`}`;

const path = () => location.hash.toLowerCase().replace(/^#\/*|\/+$/g, '');

/**
 * route is what the browser's address asks for.
 * @param {Status} status
 * @returns {Route}
 */
export function route({ vms, user, host }) {
  const view = path() || 'overview';
  const title = titles.get(view);
  if (title) {
    return user?.role === 'viewer' && /^settings|audit$/.test(view)
      ? { view: 'nothing', title: 'Not permitted', why: 'This view is for operators, and you are logged in as a viewer.' }
      : { view, title };
  }
  const [section, vm, span = 'hour'] = view.split('/');
  if (section !== 'vms' || !spans.includes(span)) {
    return { view: 'nothing', title: 'Not found', why: 'There is no view at this address.' };
  }
  if (!vms.some(({ name }) => name === vm)) {
    const why = host.volume === 'ok' ? `There is no VM named ${vm}.` : `VM ${vm} isn't known while this host can't reach the volume.`;
    return { view: 'nothing', title: 'Not found', why };
  }
  return { view: 'vm', title: vm, vm, span };
}

/**
 * showRoute reveals a view's elements, and marks the links that lead to it.
 * @param {Route} to
 */
export function showRoute({ view, title, why = '' }) {
  document.body.dataset.view = view;
  say($('#heading'), title);
  say($('#nothing'), why);
  for (const e of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('[data-in]'))) {
    e.hidden = !e.dataset.in?.split(' ').includes(view);
  }
  for (const a of /** @type {NodeListOf<HTMLAnchorElement>} */ (document.querySelectorAll('nav a'))) {
    const here = a.closest('#top') ? path().split('/')[0] : path();
    a.ariaCurrent = a.hash === `#/${here}` ? 'page' : null;
  }
}
