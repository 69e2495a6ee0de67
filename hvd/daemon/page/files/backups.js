// Backups at the pair's destination: the view of all, and the last ones of a VM.
import { $, draw, el } from './dom.js';
import { ask } from './api.js';
import { componentsOf, listComponents } from './components.js';
import { certain, form } from './dialog.js';
import { lacks, skipField } from './gaps.js';
import { showBackupSettings } from './hostsettings.js';
import { save } from './hoststore.js';
import { startJob } from './jobs.js';
import { badge, consistency, drawPolled, facts, hint, table, verb } from './parts.js';
import { polled } from './polled.js';
import { restore } from './restore.js';
import { bytes, list, moment, several } from './words.js';

/** @typedef {import('./hoststore.js').Entry} Entry */

const every = 120_000; // ms between listings, which reach the destination
const few = 5; // backups in a VM's view

/** @type {Set<string>} the VMs whose backups are unfolded */
const unfolded = new Set();
/** @type {VM[]} as of the last status: a dialog may open long after its button was drawn */
let vms = [];

/**
 * listing is what the destination holds. A failure isn't retried any sooner than a success: servers
 * ban clients that fail to authenticate again and again.
 * @param {string} [vm]
 * @returns {import('./polled.js').Polled<API.VMBackups>}
 */
const listing = (vm) => polled('listVMBackups', { vm }, every, every);

/**
 * @param {Status} status
 * @param {Look} look
 * @param {Entry} [entry] this host's settings, which a viewer doesn't get
 */
export function showBackups(status, look, entry) {
  vms = status.vms;
  const answer = listing();
  const { data, error } = answer;
  const url = data ? data.destination ?? 'none' : entry?.settings?.fields.backup?.url;
  const components = componentsOf(status, 'backup');
  draw($('#backup-state'), [url, data?.destination, data?.next, components], () => [
    el('dl', { class: 'facts' }, ...facts([['Destination', url], ['Next backup', data?.destination && (data.next ? moment(data.next) : 'not scheduled')]])),
    listComponents(components),
  ]);
  if (entry) {
    showBackupSettings($('#backup-settings'), entry, look);
  }
  const any = Boolean(data?.backups?.length);
  draw($('#backup-actions'), [any, url, error?.hostKey, error?.code, entry?.name], () => [
    el('button', { onclick: look }, 'Refresh'),
    any && el('button', { onclick: () => verify({}, look) }, 'Verify all'),
    error?.hostKey && entry && el('button', { class: 'main', onclick: () => acceptHostKey(url, error, entry, look) }, 'Review host key'),
  ]);
  drawPolled($('#all-backups'), answer, (listed) => byVM(listed, look), vms.map(({ name }) => name));
}

/**
 * acceptHostKey pins the key that the SFTP server has shown.
 * @param {string | undefined} url
 * @param {import('./api.js').Failure} refusal
 * @param {Entry} entry
 * @param {Look} look
 */
function acceptHostKey(url, { code, hostKey }, entry, look) {
  const changed = code === 'host-key-changed';
  form({
    title: 'SSH host key',
    text: [
      changed && el('p', { class: 'error' }, 'This is not the key that was accepted before. Either the server has a new key, or another server is impersonating it.'),
      `${url ?? 'The server'} presents a key with this fingerprint:`,
      el('p', { class: 'token' }, hostKey),
      el('p', {}, 'Compare it with the fingerprints that this command prints on the server:',
        el('code', { class: 'line' }, 'cat /etc/ssh/ssh_host_*_key.pub | ssh-keygen -lf -')),
    ],
    fields: [certain('One of them matches.')],
    yes: 'Accept key',
    danger: changed,
    act: async () => {
      const note = await save(entry, { backup: { host_key: hostKey } });
      await look();
      return note;
    },
  });
}

/** @typedef {API.VMBackup & { partial?: boolean }} Row partial: only later backups can use it */

/**
 * rows are the backups with those that can't be restored, oldest first.
 * @param {API.VMBackups} listed
 * @returns {Row[]}
 */
const rows = ({ backups, unusable, parents }) => (unusable || parents
  ? [...backups ?? [], ...(unusable ?? []).filter(({ id }) => id), ...(parents ?? []).map((backup) => ({ ...backup, partial: true }))]
    .sort((a, b) => a.vm.localeCompare(b.vm) || (a.order ?? 0) - (b.order ?? 0) || Date.parse(a.time) - Date.parse(b.time))
  : backups ?? []);

/**
 * @param {API.VMBackups} listed
 * @param {Look} look
 */
function byVM(listed, look) {
  const { destination } = listed;
  const backups = rows(listed);
  if (!destination) {
    return hint("No destination is configured. To recover VMs on a new pair, enter the old pair's destination.");
  }
  if (backups.length === 0) {
    return hint('There is no backup at the destination.');
  }
  const names = [...new Set(backups.map(({ vm }) => vm))];
  const without = vms.map(({ name }) => name).filter((name) => !names.includes(name));
  return [
    el('ul', {}, ...names.map((name) => el('li', {}, group(name, backups.filter(({ vm }) => vm === name), look)))),
    without.length > 0 && hint(`No backup yet: ${list(without)}.`),
  ];
}

/**
 * group has a VM's backups. Its table is made when it is unfolded: there may be thousands of rows.
 * @param {string} name
 * @param {Row[]} backups oldest first
 * @param {Look} look
 */
function group(name, backups, look) {
  const body = el('div');
  const stored = backups.reduce((sum, backup) => sum + backup.stored_bytes, 0);
  const damaged = backups.filter((backup) => backup.damaged).length;
  const details = el('details', { open: unfolded.has(name), 'data-vm': name },
    el('summary', {}, el('b', {}, name), !vms.some((vm) => vm.name === name) && el('span', { class: 'tag' }, 'not on this pair'), ' ',
      el('small', {}, `${several(backups.length, 'backup')}, ${bytes(stored)}. Latest: ${moment(backups[backups.length - 1].time)}`), ' ',
      damaged > 0 && badge('failed', `${damaged} damaged`)),
    body);
  const fill = () => {
    unfolded[details.open ? 'add' : 'delete'](name);
    draw(body, details.open, () => details.open && backupTable(backups, look));
  };
  details.addEventListener('toggle', fill);
  fill();
  return details;
}

/**
 * @param {Row[]} backups oldest first
 * @param {Look} look
 */
const backupTable = (backups, look) => table(['Time', 'Type', 'Size', 'Consistency', ''], [...backups].reverse().map((backup) => [
  el('span', {}, moment(backup.time), el('small', { class: 'line' }, backup.id)),
  el('span', {}, backup.parent ? 'Incremental' : 'Full',
    el('small', { class: 'line' }, [
      backup.encrypted && 'encrypted', backup.foreign && 'made by another pair', backup.parent_only && 'expired, kept only as a parent',
    ].filter(Boolean).join(', '))),
  el('span', {}, bytes(backup.stored_bytes), el('small', { class: 'line' }, `disks: ${bytes(backup.disk_bytes)}`), lacks(backup)),
  backup.damaged ? el('span', {}, badge('failed', 'Damaged'), el('small', { class: 'line' }, backup.problem)) : consistency(backup),
  el('span', { class: 'buttons operator' },
    verb('Verify', backup.id, () => verify({ vm: backup.vm, backup: backup.id }, look)),
    !backup.partial && verb('Restore', backup.id, () => restore(backup, vms, look)),
    verb('Delete', backup.id, () => remove(backup, look), true)),
]));

/**
 * @param {Status} status
 * @param {string} vm
 * @param {Look} look
 */
export function showVMBackups(status, vm, look) {
  vms = status.vms;
  const answer = listing(vm);
  const possible = Boolean(answer.data?.destination ?? answer.error);
  draw($('#vm-backup-actions'), [vm, possible], () => [
    el('a', { href: '#/backups', onclick: () => unfolded.add(vm) }, 'All backups'),
    possible && el('button', { class: 'operator', onclick: () => backUp(vm, look) }, 'Back up now'),
  ]);
  drawPolled($('#vm-backups'), answer, (listed) => (rows(listed).length > 0 ? backupTable(rows(listed).slice(-few), look)
    : hint(listed.destination ? 'There is no backup of this VM.' : 'No backup destination is configured.')));
}

/**
 * @param {string} vm
 * @param {Look} look
 */
export function backUp(vm, look) {
  form({
    title: `Back up ${vm}`,
    text: "Its definition and disks are saved to the pair's destination as they are now. A running VM keeps running.",
    fields: [el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'full' }), 'Full backup, instead of only the changes'), skipField()],
    yes: 'Back up',
    act: ({ full, skip }) => startJob(ask('backUpVM', { name: vm }, { full: Boolean(full), skip_unreadable: skip ? true : undefined }), look),
  });
}

/**
 * @param {{ vm?: string, backup?: string }} which
 * @param {Look} look
 */
export function verify(which, look) {
  form({
    title: which.vm ? `Verify backup ${which.backup} of ${which.vm}` : 'Verify all backups',
    text: 'The files are read back from the destination and compared with their checksums.',
    yes: 'Verify',
    act: () => startJob(ask('verifyBackups', {}, which), look),
  });
}

/**
 * @param {API.VMBackup} backup
 * @param {Look} look
 */
function remove({ vm, id, time }, look) {
  form({
    title: `Delete backup ${id} of ${vm}`,
    text: `The backup of ${moment(time)} is deleted from the destination. This can't be undone.`,
    fields: [el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'dependents' }), 'Also delete its dependents: the later backups that need it')],
    yes: 'Delete',
    danger: true,
    act: ({ dependents }) => startJob(ask('deleteBackups', {}, { vm, backup: id, dependents: Boolean(dependents) }), look),
  });
}
