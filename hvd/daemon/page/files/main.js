// The page's frame: login, the sentence on top, and the question to the host each second whose answer all parts show.
import { $, el, say } from './dom.js';
import { ask, reason } from './api.js';
import { expired } from './dialog.js';
import { pageOf, sentence, time } from './words.js';
import { showVMs } from './vms.js';
import { showHosts } from './hosts.js';
import { showHistory } from './history.js';
import { showCheck } from './check.js';
import { createVM } from './create.js';
import { importVM } from './import.js';
import { showCare } from './care.js';
import { showUpdate } from './update.js';
import { hostIsSilent } from './screen.js';
import { showDisks } from './netboot.js';
import { showComponents } from './sbom.js';
import { poll, sessionRenewed } from './hoststore.js';
import { showSettings } from './hostsettings.js';
import { showPending } from './pending.js';
import { openSetup, showSetup } from './setup.js';

const every = 1000; // ms between questions
const patience = 8000; // ms for an answer

/** @type {Status | null} */
let last = null; // as the host said it last
let heard = Date.now(); // when that was
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;

async function look() {
  clearTimeout(timer);
  if (document.hidden) {
    return; // visibilitychange goes on
  }
  const asked = Date.now();
  const status = await ask('GET', '/v1/status', undefined, patience).catch((failure) => failure);
  if (status.status === 401 && !sessionRenewed(asked)) {
    login();
    return;
  }
  clearTimeout(timer); // of a question that was asked meanwhile
  timer = setTimeout(look, every);
  if (status.status === 401) {
    return;
  }
  if (status instanceof Error) {
    lost();
  } else if (last !== null && (last.host.version !== status.host.version || last.host.build !== status.host.build)) {
    location.reload(); // the host was updated, and has a new page
  } else {
    show(status);
  }
}

/** @param {Status} status */
function show(status) {
  last = status;
  heard = Date.now();
  frame('page');
  stale(false);
  headline(status.grade, sentence(status.sentence, status.since), status.more ? sentence(status.more) : '');
  say($('#pair'), status.host.peer ? `${status.host.name} and ${status.host.peer}` : status.host.name);
  say($('#version'), `Version ${status.host.version}`);
  say($('#logout'), status.user ? `Log out ${status.user.name} (${status.user.role})` : 'Log out');
  document.body.classList.toggle('viewer', status.user?.role === 'viewer');
  showVMs(status, look);
  showHosts(status, look);
  showHistory();
  showCheck();
  showCare(status.host);
  showUpdate(status.host);
  showDisks();
  showHostSettings();
}

// showHostSettings draws the parts that are made of the hosts' settings.
function showHostSettings() {
  if (last === null) {
    return;
  }
  const entries = poll(last, showHostSettings);
  $('#open-setup').hidden = !entries[0]?.settings;
  showPending($('#pending'), entries);
  showSetup($('#setup'), last, entries, redraw);
  showSettings($('#settings'), entries, redraw);
}

// redraw shows a change of settings at once: after it the host may not answer any more.
function redraw() {
  showHostSettings();
  return look();
}

/**
 * headline is the big sentence; the tab's title and icon say the same.
 * @param {Grade} grade
 * @param {string} text
 * @param {string} more
 * @param {...Node} links
 */
function headline(grade, text, more, ...links) {
  $('#now').dataset.grade = grade;
  say($('#sentence'), text);
  const below = $('#more');
  if (below.dataset.text !== more) {
    below.dataset.text = more;
    below.replaceChildren(more, ...links);
  }
  document.title = `${text} – Duet`;
  const sign = getComputedStyle(document.documentElement).getPropertyValue(`--${grade}-sign`);
  $('#icon').setAttribute('href', sign.replace(/^\s*url\("|"\)\s*$/g, ''));
}

// lost says that the host doesn't answer, and where to look: the other host may run everything now.
function lost() {
  if (last === null) {
    login("This host doesn't answer.");
    return;
  }
  if (Date.now() - heard < 3 * every) {
    return; // a moment's pause is no news
  }
  const { host, partner } = last;
  const links = (partner?.addresses ?? []).slice(0, 1).map((address) => el('a', { href: pageOf(address) }, `Look at host ${host.peer}'s page.`));
  stale(true);
  const line = `Host ${host.name} hasn't answered since ${time(heard)}.`;
  hostIsSilent(line, links);
  headline('broken', line, host.peer ? `What it protected goes on at host ${host.peer}, if that is up. ` : 'Is it switched on, and is the network all right?', ...links);
}

/**
 * stale greys out what isn't known any more, with all buttons.
 * @param {boolean} is
 */
function stale(is) {
  document.querySelectorAll('#page > section:not(#now)').forEach((part) => { /** @type {HTMLElement} */ (part).inert = is; });
}

/**
 * frame shows the login or the page.
 * @param {'login' | 'page'} name
 */
function frame(name) {
  $('#login').hidden = name !== 'login';
  $('#page').hidden = $('#top').hidden = name !== 'page';
}

function login(error = '') {
  document.querySelectorAll('dialog').forEach((d) => d.close(expired)); // of a session that has ended
  const first = $('#login').hidden;
  frame('login');
  document.title = 'Duet';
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
    await ask('POST', '/v1/session', { password: $('#password').value.trim() });
    $('#password').value = '';
    await look();
  } catch (failure) {
    login(reason(failure));
    $('#password').select();
  } finally {
    button.disabled = false;
  }
});

$('#logout').addEventListener('click', async () => {
  clearTimeout(timer);
  await ask('DELETE', '/v1/session').catch(() => {}); // then it ends by itself
  last = null;
  login();
});
$('#create').addEventListener('click', () => createVM(look));
$('#import').addEventListener('click', () => importVM(look));
$('#open-setup').addEventListener('click', () => {
  openSetup();
  redraw();
});
$('#components').addEventListener('click', showComponents);
$('#gokrazy').href = `https://${location.hostname}/`;
document.addEventListener('visibilitychange', () => {
  if (last !== null && Date.now() - heard > 3 * every) { // nobody has listened meanwhile
    stale(true);
  }
  look();
});
look();
