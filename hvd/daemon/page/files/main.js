// The frame: login, the request for the status each second, the headline, and the current view.
import { $, draw, el, say } from './dom.js';
import { madeWithHost, showAccount } from './account.js';
import { Failure, ask, reason } from './api.js';
import { showAlerts, showChannels, testAlert } from './alerts.js';
import { showAudit } from './audit.js';
import { showBackups } from './backups.js';
import { actOnSelection } from './bulk.js';
import { createVM } from './create.js';
import { expired } from './dialog.js';
import { showEvents } from './events.js';
import { offerFixes } from './fixes.js';
import { showHosts } from './hosts.js';
import { showAlertSettings, showSettings } from './hostsettings.js';
import { poll, sessionRenewed } from './hoststore.js';
import { importVM } from './import.js';
import { showJobs } from './jobs.js';
import { acceptButton } from './outdated.js';
import { showOverview } from './overview.js';
import { showPending } from './pending.js';
import { expire, forget, onAnswer } from './polled.js';
import { route, showRoute } from './route.js';
import { showComponents } from './sbom.js';
import { hostIsSilent } from './screen.js';
import { isUnfinished, openSetup, setupIsOpen, showSetup } from './setup.js';
import { showStorage } from './storage.js';
import { showUsers } from './users.js';
import { showVM } from './vm.js';
import { showVMs } from './vms.js';
import { pageOf, sentence, time } from './words.js';

const every = 1000; // ms between requests
const fresh = 5000; // ms that a status counts as current
const patience = 8000; // ms for an answer
const afterPairing = 60_000; // ms in which a host takes over its new partner's password

/** @typedef {import('./hoststore.js').Entry} Entry */
/** @typedef {import('./route.js').Route} Route */

/** @type {Record<string, (status: Status, look: Look, to: Route, entries: Entry[]) => void>} */
const views = {
  overview: (status, look, _, entries) => showOverview(status, look, entries[0]?.settings),
  vms: showVMs,
  vm: showVM,
  hosts: (status, look, _, entries) => showHosts(status, look, entries[0]?.settings),
  storage: showStorage,
  backups: (status, look, _, entries) => showBackups(status, look, entries[0]),
  events: showEvents,
  'events/alerts': showAlerts,
  'events/audit': showAudit,
  settings: (_, look, __, entries) => showSettings($('#settings'), entries, look),
  'settings/alerts': (_, look, __, entries) => {
    showAlertSettings($('#alert-settings'), entries[0], look);
    showChannels();
  },
  'settings/users': showUsers,
  setup: (status, look, _, entries) => showSetup($('#setup'), status, entries, look),
};

/** @type {Status | null} the latest, while somebody is logged in */
let last = null;
let heard = Date.now(); // when it came
/** @type {string | undefined} of the host, when it served this page */
let build;
let pairable = 0; // when the host last had no partner, or showed a pairing code
let ended = ''; // why the login form is back
let lost = false; // the host has stopped answering
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let ageing;

const buildOf = (/** @type {Status} */ { host }) => `${host.version} ${host.build}`;

async function look() {
  clearTimeout(timer);
  if (document.hidden) {
    return; // visibilitychange resumes
  }
  const asked = Date.now();
  const status = await ask('getStatus', {}, undefined, patience).catch((failure) => failure);
  if (status.status === 401 && !sessionRenewed(asked)) {
    if (last !== null) {
      ended = `Your session has ended. ${Date.now() - pairable < afterPairing ? "If this host has just been paired, log in with the pair's password." : 'Log in again.'}`;
    }
    login(ended);
    return;
  }
  clearTimeout(timer); // of a request that was made meanwhile
  timer = setTimeout(look, every);
  if (status.status === 401) {
    return;
  }
  if (status instanceof Error || !status.host) { // or it broke off within the answer
    lost = Date.now() - heard >= fresh;
    if (last === null) {
      login("This host doesn't answer.");
    }
  } else if ((build ??= buildOf(status)) !== buildOf(status)) {
    location.reload(); // the host was updated, and has a new web UI
    return;
  } else {
    accept(status);
  }
  render();
}

/**
 * accept takes a new status. It loses its colours unless another one follows in time: a dead host
 * closes no connection, so a request takes long to fail.
 * @param {Status} status
 */
function accept(status) {
  [last, heard, lost, ended] = [status, Date.now(), false, ''];
  pairable = !status.host.peer || status.host.code ? heard : pairable;
  document.body.classList.remove('stale');
  clearTimeout(ageing);
  ageing = setTimeout(() => document.body.classList.add('stale'), fresh);
}

// changed shows what the user has changed at once: after it the host may not answer any more.
function changed() {
  expire();
  render();
  return look();
}

function render() {
  if (last === null) {
    return;
  }
  const { host, user } = last;
  frame('page');
  document.body.classList.toggle('viewer', user?.role === 'viewer');
  document.body.classList.toggle('lost', lost);
  say($('#pair'), `Host ${host.name}`);
  document.querySelectorAll('.own').forEach((e) => say(e, `of host ${host.name}`));
  say($('#logout'), user ? `Log out ${user.name} (${user.role})` : 'Log out');
  $('#account').hidden = !user || user.made_with === madeWithHost;
  offerFixes(last, changed);
  const entries = poll(last, render);
  showPending($('#pending'), entries);
  let to = route(last);
  if (to.view === 'overview' && setupIsOpen(last, entries[0]?.settings)) {
    to = { view: 'setup', title: 'Setup' };
  }
  showRoute(to);
  if (lost) {
    showLost(last);
    return;
  }
  if (to.view === 'setup' && isUnfinished(last, entries[0].settings)) {
    headline('off', `Host ${host.name} isn't set up yet.`);
    draw($('#more'), 'setup', () => 'The steps below lead to a protected virtual machine.');
  } else {
    showHeadline(last);
  }
  if (!$('#jobs').hidden) {
    showJobs(changed, to.vm);
  }
  views[to.view]?.(last, changed, to, entries);
}

/** @param {Status} status */
function showHeadline({ state, grade, sentence: text, since, more, outdated, components = [] }) {
  headline(state, sentence(text, since));
  // The sentence is about the VMs. If they are well, this says why the headline isn't green.
  const cause = grade === 'ok' && state !== 'ok' && components.find((c) => c.state === state)?.text;
  const below = more || cause;
  draw($('#more'), [below, outdated], () => (outdated
    ? [el('p', {}, 'No virtual machine starts until the newer data is back, or you give it up.'), acceptButton(outdated, look)]
    : below && sentence(below)));
}

/**
 * showLost says that the host doesn't answer, and offers the same view on the other one.
 * @param {Status} status the last one
 */
function showLost({ host, partner }) {
  const line = `Host ${host.name} hasn't answered since ${time(heard)}.`;
  const address = host.peer && partner?.addresses?.[0];
  const links = address ? [el('a', { class: 'button main', href: pageOf(address) }, `Open the web UI of host ${host.peer}`)] : [];
  hostIsSilent(line, links);
  headline('failed', line);
  draw($('#more'), ['lost', address, location.hash], () => [
    el('p', {}, host.peer ? `If it has failed, its protected VMs now run on host ${host.peer}.` : 'Is it powered on, and is the network up?',
      ' This page reconnects by itself.'),
    ...links,
  ]);
}

/**
 * headline sets the sentence on top. The tab's title and icon say the same.
 * @param {State} state
 * @param {string} text
 */
function headline(state, text) {
  $('#now').dataset.state = state;
  say($('#sentence'), text);
  tab(document.hidden ? undefined : state, text);
}

/**
 * tab sets the tab's title and icon. They are neutral while no status is requested.
 * @param {State} [state]
 * @param {string} [text]
 */
function tab(state, text) {
  document.title = state ? `${text} – Duet` : 'Duet';
  const sign = getComputedStyle(document.documentElement).getPropertyValue(`--${state ?? 'off'}-sign`).replace(/^\s*url\("|"\)\s*$/g, '');
  if ($('#icon').getAttribute('href') !== sign) {
    $('#icon').setAttribute('href', sign);
  }
}

/**
 * frame shows the login or the views.
 * @param {'login' | 'page'} name
 */
function frame(name) {
  $('#login').hidden = name !== 'login';
  $('#page').hidden = name !== 'page';
}

function login(error = '') {
  document.querySelectorAll('dialog').forEach((d) => d.close(expired)); // of a session that has ended
  const first = $('#login').hidden;
  last = null;
  forget();
  frame('login');
  tab();
  $('#login .error').textContent = error;
  if (first) {
    $('#password').value = '';
    $('#password').focus();
  }
}

$('#login form').addEventListener('submit', async (/** @type {Event} */ e) => {
  e.preventDefault();
  const button = $('#login button');
  button.disabled = true;
  try {
    await ask('logIn', {}, { name: $('#username').value, password: $('#password').value.trim(), code: $('#login-code').value });
    $('#second-factor').hidden = true;
    $('#username').value = '';
    $('#password').value = '';
    await look();
  } catch (failure) {
    login(reason(failure));
    $('#second-factor').hidden &&= !(failure instanceof Failure && failure.status === 401);
    $($('#second-factor').hidden ? '#password' : '#login-code').select();
  } finally {
    $('#login-code').value = '';
    button.disabled = false;
  }
});

$('#logout').addEventListener('click', async () => {
  clearTimeout(timer);
  await ask('logOut').catch(() => {}); // then it ends by itself
  ['#audit', '#users', '#settings', '#alert-settings', '#backup-settings', '#setup'].forEach((id) => draw($(id), null, () => [])); // a viewer may be next
  ended = '';
  login();
});
$('#account').addEventListener('click', () => last?.user && showAccount(last.user, changed));
$('#create').addEventListener('click', () => createVM(changed));
$('#import').addEventListener('click', () => importVM(changed));
$('#start-selected').addEventListener('click', () => actOnSelection('start', changed));
$('#shut-down-selected').addEventListener('click', () => actOnSelection('shutdown', changed));
$('#test-alert').addEventListener('click', () => testAlert(changed));
$('#open-setup').addEventListener('click', () => {
  openSetup(/** @type {Status} */ (last));
  location.hash = '#/';
});
$('#components').addEventListener('click', showComponents);
$('#gokrazy').href = `https://${location.hostname}/`;
addEventListener('hashchange', () => {
  const before = [document.body.dataset.view, $('#heading').textContent].join();
  render();
  // Keyboard and screen reader go on in the new view, unless only a tab of it was chosen.
  if (before !== [document.body.dataset.view, $('#heading').textContent].join() && !document.activeElement?.closest('.tabs')) {
    scrollTo(0, 0);
    $('#heading').focus({ preventScroll: true });
  }
});
document.addEventListener('visibilitychange', () => {
  tab();
  look();
});
onAnswer(render);
look();
