// The steps of the first start. Whether one is done follows from the hosts' state.
import { el } from './dom.js';
import { actionButtons, isOff } from './actions.js';
import { testAlert } from './alerts.js';
import { ask, reason } from './api.js';
import { createVM } from './create.js';
import { field, inlineForm } from './dialog.js';
import { alertGroups, backupGroups, covers, groups } from './hostfields.js';
import { hostForm } from './hostform.js';
import { changeGroup, groupRows, summary } from './hostsettings.js';
import { save } from './hoststore.js';
import { importVM } from './import.js';
import { earlierMirrors } from './mirrordisks.js';
import { mirrorForm } from './mirrorforms.js';
import { hint } from './parts.js';
import { chooseVolume } from './target.js';
import { list, sentence } from './words.js';

/** @typedef {import('./hoststore.js').Entry} Entry */
/** @typedef {import('./dom.js').Child} Child */

/**
 * @typedef {object} Wizard
 * @property {Status} status
 * @property {Entry[]} entries this host's first
 * @property {Settings} settings of this host
 * @property {Look} look
 * @property {() => void} next leaves the step
 * @property {() => void} stay keeps the step open after it is done
 */

/**
 * @typedef {object} Step
 * @property {string} id
 * @property {string} title
 * @property {(s: Wizard) => unknown} done
 * @property {(s: Wizard) => string} text
 * @property {(s: Wizard) => Child[]} body
 * @property {(s: Wizard) => unknown} [facts] the body is drawn anew when they change
 * @property {boolean} [optional] going on without a change completes it
 */

/**
 * isNamed is false for the name that a host derives from its key.
 * @param {Entry} entry
 */
const isNamed = ({ name, settings }) => !/^duet-[0-9a-f]{6}$/.test(settings?.fields.name ?? name);

/** @type {Step[]} */
export const steps = [
  {
    id: 'names',
    title: 'Host names',
    done: (s) => s.entries.every(isNamed), // so it comes back for the partner after the pairing
    text: ({ status: { host } }) => `Alerts call the hosts by their names. A later change takes maintenance mode, and on a mirror all VMs must be off for it.${
      host.peer ? '' : ' You name the second host after the pairing.'}`,
    facts: (s) => s.entries.map((e) => [e.name, isNamed(e)]),
    body: (s) => (s.entries.every(isNamed) ? s.entries : s.entries.filter((e) => !isNamed(e))).map((e) => nameForm(s, e)),
  },
  {
    id: 'password',
    title: 'Password',
    done: (s) => covers(s.settings.secrets, 'password'),
    text: () => "Choose the password for the web UI of both hosts. It replaces the one on the host's screen.",
    body: (s) => [groupForm(s, groups.password, 'Set password')],
  },
  {
    id: 'pairing',
    title: 'Pairing',
    done: (s) => s.status.host.peer,
    text: ({ status: { host } }) => {
      const heard = (host.heard ?? []).map((h) => h.name);
      if (host.peer) {
        return `Host ${host.name} and host ${host.peer} are a pair.`;
      }
      return heard.length > 0 ? `Host ${list(heard)} is at the other end of the cable. Type the pairing code that its screen shows.`
        : 'Start the second server, and join the two with a cable. Its screen then shows a pairing code.';
    },
    facts: (s) => s.status.host.peer,
    body: (s) => [!s.status.host.peer && inlineForm({
      fields: [field('Pairing code', 'code', { required: true, pattern: '.*\\S.*', inputmode: 'numeric', placeholder: '1234-5678', autocomplete: 'off' })],
      yes: 'Pair',
      act: async ({ code }) => {
        await ask('pairHost', {}, { code: code.trim() });
        await s.look();
      },
    })],
  },
  {
    id: 'networks',
    title: 'Networks',
    optional: true,
    done: (s) => s.settings.fields.volume,
    text: () => 'Give each host a fixed address, here or at your DHCP server. If the iSCSI target has a network of its own, add a storage port to each.',
    facts: (s) => s.entries.map((e) => [e.name, e.error, e.settings?.ports, e.settings?.addresses, e.settings?.fields]),
    body: (s) => [el('ul', { class: 'columns' }, ...s.entries.map((e) => networksOf(e, s.look)))],
  },
  {
    id: 'storage',
    title: 'Storage',
    done: (s) => s.settings.fields.volume || s.status.host.on_mirror,
    text: ({ status: { host }, settings: { fields: { volume } } }) => {
      if (host.on_mirror) {
        return "The volume is mirrored on the hosts' own disks. Change disks or witness under Storage.";
      }
      return volume ? `The volume is LUN ${volume.lun ?? 0} of ${volume.target} at ${volume.portal}. Virtual machines don't move to another one.`
        : 'The disks of all virtual machines are on one volume: a LUN that both hosts reach, or a mirror of one disk in each host.';
    },
    facts: ({ status: { host } }) => [host.on_mirror, host.peer],
    body: (s) => (s.status.host.on_mirror ? [] : storageForms(s)),
  },
  {
    id: 'key',
    title: 'Update key',
    done: (s) => s.settings.fields.update_key,
    text: (s) => (s.settings.fields.update_key ? 'The hosts accept updates that are signed under this key.'
      : 'This image has no key for updates, so the hosts accept none. Paste or choose root.pub from whoever signs your updates, now or later under Settings.'),
    facts: (s) => s.settings.fields.update_key,
    body: (s) => [!s.settings.fields.update_key && groupForm(s, groups.updateKey, 'Save key')],
  },
  {
    id: 'alerts',
    title: 'Alerts',
    done: hasChannel,
    text: () => 'Clients do not notice the first failure, so make sure that you do. Set up mail or a webhook, and a heartbeat in case both hosts fail. Then send a test.',
    facts: (s) => [s.entries[0].error, s.settings.fields.alerts, s.settings.secrets],
    body: (s) => [
      el('div', { onclick: s.stay }, groupRows(alertGroups, s.entries[0], s.look)),
      hasChannel(s) && el('p', {}, el('button', { onclick: () => testAlert(s.look) }, 'Send test alert')),
    ],
  },
  {
    id: 'backups',
    title: 'Backups',
    done: (s) => s.settings.fields.backup?.at?.length,
    text: () => "A pair survives a host, but not a deleted file or a lost volume. Enter an SFTP server or an S3 bucket for the VMs' backups, and then a schedule.",
    facts: (s) => [s.entries[0].error, s.settings.fields.backup, s.settings.secrets],
    body: ({ entries: [entry], settings: { fields: { backup } }, stay, look }) => [
      el('div', { onclick: stay }, groupRows(backup?.url ? backupGroups : { destination: backupGroups.destination }, entry, look)),
      backup?.url?.startsWith('sftp') && !backup.host_key && el('p', {}, "Review the server's host key under ", el('a', { href: '#/backups' }, 'Backups'), '.'),
    ],
  },
  {
    id: 'vm',
    title: 'First VM',
    done: (s) => s.status.vms.some((vm) => vm.runs_on),
    text: ({ status: { vms: [vm], host }, settings }) => {
      if (vm) {
        return `${vm.name} ${sentence(vm.line, vm.since)}${vm.runs_on ? '' : ' Import a disk image or insert a CD, then start it.'}`;
      }
      if (!settings.fields.volume) {
        return 'A virtual machine needs the volume: go back to Storage.';
      }
      return host.volume === 'ok' ? 'Create a virtual machine, or import one from VMware, Proxmox or Hyper-V.' : `Waiting for the volume: ${sentence(host.volume)}`;
    },
    facts: ({ status: { vms: [vm], host } }) => [host.volume === 'ok', vm?.name, vm?.can, vm?.boot, vm?.cd],
    body: (s) => [el('p', { class: 'buttons' }, ...vmButtons(s))],
  },
];

/**
 * @param {Wizard} s
 * @param {import('./hostfields.js').Group} group
 * @param {string} yes
 */
function groupForm(s, group, yes) {
  const inputs = hostForm(group.fields, { ...s.settings, shared: [] });
  return inlineForm({
    fields: [inputs.element],
    yes,
    act: async () => {
      await save(s.entries[0], inputs.patch());
      s.next();
    },
  });
}

/**
 * @param {Wizard} s
 * @param {Entry} entry
 */
function nameForm(s, entry) {
  return inlineForm({
    fields: [field(`New name of ${entry.own ? 'this host' : 'the other host'}, ${entry.name}`, 'name',
      { required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }, 'Lower-case letters, digits and hyphens.')],
    yes: 'Set name',
    act: async ({ name }) => {
      await save(entry, { name: name.trim().toLowerCase() });
      s.next();
    },
  });
}

/** @param {Wizard} s */
function storageForms(s) {
  const target = chooseVolume(s.entries[0], s.settings, s.next);
  if (s.settings.fields.volume) { // a volume in use gets to the mirror by a move
    return [target];
  }
  const own = el('div', { hidden: true });
  const tabs = ['An iSCSI target', "The hosts' own disks"].map((label, i) => el('button', { 'aria-pressed': String(i === 0), onclick: () => show(i) }, label));
  const show = async (/** @type {number} */ chosen) => {
    tabs.forEach((tab, i) => tab.setAttribute('aria-pressed', String(i === chosen)));
    [target.hidden, own.hidden] = [chosen !== 0, chosen !== 1];
    if (chosen === 1) {
      own.replaceChildren(hint('Looking for disks …'));
      own.replaceChildren(await mirrorForm(s.status.host, s.next).then(inlineForm, (failure) => el('p', { class: 'error', role: 'alert' }, reason(failure))));
    }
  };
  const found = el('p', { hidden: true, role: 'status' }, el('b', {}, 'The disks hold an earlier mirror.'), " To keep its VMs, choose The hosts' own disks.");
  ask('listLocalDisks').then((all) => { found.hidden = earlierMirrors(all ?? []).length === 0; }, () => {}); // that tab shows a failure
  return [found, el('div', { class: 'tabs' }, ...tabs), target, own];
}

/**
 * @param {Entry} entry
 * @param {Look} look
 */
function networksOf(entry, look) {
  const { name, settings, error } = entry;
  /** @type {Record<string, string>} */
  const uses = { management: 'your network', direct: 'the other host', storage: 'storage' };
  const port = (/** @type {API.NetworkPort} */ p) => el('li', {}, `${p.name}: ${uses[p.use ?? ''] ?? 'unused'}`, !p.carrier && ', no cable');
  return el('li', { class: 'stack', 'data-host': name }, el('h3', {}, `Host ${name}`), ...(error || !settings ? [el('p', { class: 'trouble' }, error)] : [
    el('div', {}, el('p', {}, el('b', {}, (settings.addresses ?? []).join(', '))), el('p', {}, summary(groups.network, settings)),
      el('ul', { class: 'hint' }, ...(settings.ports ?? []).map(port))),
    el('button', { 'aria-label': `Edit the networks of host ${name}`, onclick: () => changeGroup(entry, groups.network, look) }, 'Edit'),
  ]));
}

/** @param {Wizard} s */
function vmButtons({ status: { vms: [vm], host }, look }) {
  if (!vm) {
    return host.volume !== 'ok' ? [] : [
      el('button', { class: 'main', onclick: () => createVM(look, true) }, 'Create VM'),
      el('button', { onclick: () => importVM(look) }, 'Import VM'),
    ];
  }
  return actionButtons(vm, host, look, isOff(vm) ? ['import', 'cd', 'change', 'start'] : ['start']).make();
}

/** @param {Wizard} s */
function hasChannel({ settings: { fields, secrets } }) {
  return Boolean(fields.alerts?.mail || fields.alerts?.syslog || covers(secrets, 'alerts.webhook.url'));
}
