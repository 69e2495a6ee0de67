// Banners for changes of settings that aren't final: to be confirmed, waiting for a restart, undone.
import { draw, el, say } from './dom.js';
import { reason } from './api.js';
import { form, tell } from './dialog.js';
import { covers, titlesOf, valueAt } from './hostfields.js';
import { order } from './hoststore.js';
import { recall, remember } from './remember.js';
import { capital, list, pageOf, sentence } from './words.js';

/** @typedef {import('./hoststore.js').Entry} Entry */

const tick = 500; // ms

/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;

/**
 * showPending goes on by a timer of its own while a countdown runs, since the host may not answer.
 * @param {HTMLElement} root
 * @param {Entry[]} entries
 */
export function showPending(root, entries) {
  const again = () => showPending(root, entries);
  const facts = entries.map((e) => [e.name, e.settings?.unconfirmed?.fields, secondsLeft(e) === undefined, newAddress(e), restarts(e), notices(e), e.settings?.waits]);
  draw(root, facts, () => entries.flatMap((e) => [waitBanner(e), trialBanner(e, again), restartBanner(e), ...notices(e).map((line) => noticeBanner(e, line, again))]));
  clearTimeout(timer);
  for (const entry of entries) {
    const left = secondsLeft(entry);
    const clock = [...root.querySelectorAll('[role=timer]')].find((e) => e.getAttribute('data-host') === entry.name);
    if (left !== undefined && clock) {
      say(clock, left > 0 ? `It is undone in ${Math.floor(left / 60)}:${String(left % 60).padStart(2, '0')} unless you confirm it.`
        : "The time is up. If it wasn't confirmed, the old settings are back in a moment.");
    }
  }
  if (entries.some((e) => (secondsLeft(e) ?? 0) > 0)) {
    timer = setTimeout(again, tick);
  }
}

/** @param {Entry} entry */
function secondsLeft({ settings, at }) {
  const left = settings?.waits ? undefined : settings?.unconfirmed?.seconds_left;
  return left === undefined ? undefined : left - Math.floor((Date.now() - at) / 1000);
}

/**
 * newAddress is the static address that is on trial, unless this page is at it already; '' if the
 * host has gone over to DHCP.
 * @param {Entry} entry
 */
function newAddress({ settings }) {
  if (!settings || !covers(settings.unconfirmed?.fields, 'static')) {
    return undefined;
  }
  const addresses = ['static.address', 'static.address6'].map((path) => valueAt(settings.fields, path)?.split('/')[0]).filter(Boolean);
  return addresses.includes(location.hostname.replace(/[[\]]/g, '')) ? undefined : addresses[0] ?? '';
}

/** @param {Entry} entry */
const restarts = ({ settings, error }) => (error ? [] : settings?.restart ?? []);

/**
 * notices are the host's remarks that haven't been dismissed in this browser.
 * @param {Entry} entry
 */
function notices({ name, settings }) {
  if (!settings) {
    return [];
  }
  const lines = [settings.undone ?? '', settings.note ?? ''].filter(Boolean);
  /** @type {string[]} */
  const dismissed = recall(`dismissed ${name}`) ?? [];
  if (dismissed.some((line) => !lines.includes(line))) { // the same line may come again
    remember(`dismissed ${name}`, dismissed.filter((line) => lines.includes(line)));
  }
  return lines.filter((line) => !dismissed.includes(line));
}

/**
 * @param {import('./dom.js').Child[]} text
 * @param {...import('./dom.js').Child} buttons
 */
const banner = (text, ...buttons) => el('div', { class: 'banner' }, el('p', {}, ...text), el('div', { class: 'buttons' }, ...buttons));

/**
 * @param {Entry} entry
 * @param {() => void} again
 */
function trialBanner(entry, again) {
  const trial = entry.settings?.unconfirmed;
  if (!trial) {
    return null;
  }
  const button = (/** @type {'confirm' | 'undo'} */ what) => {
    const b = el('button', { class: what === 'confirm' && 'main' }, capital(what));
    b.addEventListener('click', async () => {
      b.disabled = true;
      await order(entry, what).catch((failure) => tell(`${capital(what)} failed`, reason(failure)));
      b.disabled = false;
      again();
    });
    return b;
  };
  const running = secondsLeft(entry) !== undefined;
  const address = newAddress(entry);
  return banner([
    el('b', { role: 'alert' }, `Host ${entry.name} has an unconfirmed change: ${list(titlesOf(trial.fields ?? []))}. `),
    running ? el('span', { role: 'timer', 'data-host': entry.name }) : `Confirm it within two minutes ${entry.settings?.waits ? 'after the wait' : 'of the restart'}.`,
    address === '' && " If the host's address changes, its screen shows the new one.",
    ...(address ? [running ? ' Log in at ' : ' Then log in at ', el('a', { href: pageOf(address) }, new URL(pageOf(address)).origin), ' and confirm it there.'] : []),
  ], running && button('confirm'), button('undo'));
}

/** @param {Entry} entry */
function waitBanner({ name, settings }) {
  return settings?.waits ? banner([el('b', {}, `The new settings of host ${name} wait`), ` while ${settings.waits}.`]) : null;
}

/** @param {Entry} entry */
function restartBanner(entry) {
  const restart = () => form({
    title: `Restart host ${entry.name}?`,
    text: ['Its VMs switch over to the other host first, and run there unprotected until it is back: some minutes.'],
    yes: 'Restart',
    danger: true,
    act: async () => (await order(entry, 'restart')).note ?? `Host ${entry.name} restarts as soon as its virtual machines have left.`,
  });
  return restarts(entry).length > 0 && banner(
    [el('b', {}, `Host ${entry.name} needs a restart`), ` to apply: ${list(titlesOf(restarts(entry)))}.`],
    el('button', { onclick: restart }, `Restart host ${entry.name}`));
}

/**
 * @param {Entry} entry
 * @param {string} line
 * @param {() => void} again
 */
function noticeBanner({ name }, line, again) {
  const dismiss = () => {
    remember(`dismissed ${name}`, [...recall(`dismissed ${name}`) ?? [], line]);
    again();
  };
  return banner([el('b', {}, `Host ${name}: `), sentence(line)], el('button', { onclick: dismiss }, 'Dismiss'));
}
