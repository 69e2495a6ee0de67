// What can be done to a VM, and what is said before it is done.
import { el } from './dom.js';
import { ask, reason } from './api.js';
import { ejectCD, insertCD } from './cd.js';
import { changeVM } from './change.js';
import { cloneVM } from './clone.js';
import { openConsole } from './console.js';
import { certain, field, form, nameField, tell } from './dialog.js';
import { copyImage } from './image.js';
import { startJob } from './jobs.js';
import { vmLink } from './route.js';
import { openScreen } from './screen.js';

/**
 * Action is one that the API offers by the same name, or one with a dialog of its own.
 * @typedef {object} Action
 * @property {string} label what its button says
 * @property {boolean} [main] it is what the user most likely wants
 * @property {boolean} [danger]
 * @property {(vm: VM, other: string) => string[]} [text] what is said before; without it nobody is asked. other is the host that doesn't
 *   run the VM, or that did.
 * @property {(vm: VM, other: string) => HTMLElement[]} [fields]
 * @property {Operation} [operation]
 * @property {(vm: VM, look: Look) => void} [open] shows the action's own dialog
 */

/** @type {Record<string, Action>} */
const actions = {
  start: { label: 'Start', operation: 'startVM', main: true },
  shutdown: {
    label: 'Shut down',
    operation: 'shutDownVM',
    text: (vm) => [`${vm.name} is asked to shut down, as by its power button. Its clients are disconnected.`, 'It stays off until it is started again.'],
  },
  stop: {
    label: 'Power off',
    operation: 'stopVM',
    danger: true,
    text: (vm) => (vm.condition === 'crashed' ? [`${vm.name} stays off, and its crash is no longer reported.`]
      : [`${vm.name} stops at once, as in a power cut. Unsaved data is lost.`, "Do this only if it doesn't shut down."]),
  },
  switchover: {
    label: 'Switch over',
    operation: 'switchOverVM',
    text: (vm, other) => [`Host ${other} becomes the primary of ${vm.name}. Nothing is lost, connections stay open, and the VM stays protected.`],
  },
  'test-failover': {
    label: 'Test failover',
    operation: 'testFailover',
    danger: true,
    text: (vm, other) => [`The primary of ${vm.name} is killed, as if its host had failed, and host ${other} takes over. Clients notice a short pause.`,
      'The VM is then unprotected until its memory is copied to a new secondary.'],
  },
  unprotect: {
    label: 'Disable protection',
    operation: 'unprotectVM',
    danger: true,
    text: (vm) => [`${vm.name} then runs without a secondary. If its host fails, ${vm.name} goes down and unsaved data is lost.`,
      'It stays unprotected until you enable protection again.'],
  },
  protect: { label: 'Enable protection', operation: 'protectVM', main: true },
  'force-start': {
    label: 'Force start',
    operation: 'forceStartVM',
    danger: true,
    text: (vm, other) => [`${vm.name} ran on host ${other}, which doesn't answer. It may still be running there.`,
      `Check host ${other}. Only if it is off, start ${vm.name} on this host: it boots from its disk, as after a power cut.`],
    fields: (vm, other) => [certain(`I have checked that host ${other} is powered off.`)],
  },
  delete: {
    label: 'Delete VM',
    operation: 'deleteVM',
    danger: true,
    text: (vm) => [`${vm.name} and all its disks and snapshots are deleted. This can't be undone. Its backups stay.`],
    fields: (vm) => [field(`Type ${vm.name} to confirm`, 'name', { required: true, pattern: vm.name, autocomplete: 'off' })],
  },
  console: { label: 'Open console', open: (vm) => openConsole(vm.name) },
  screen: { label: 'Open screen', open: (vm) => openScreen(vm.name) },
  import: { label: 'Import disk image', open: (vm, look) => copyImage(vm.name, look) },
  cd: { label: 'Insert CD', open: insertCD },
  eject: { label: 'Eject CD', open: ejectCD },
  change: { label: 'Edit settings', open: changeVM },
  clone: { label: 'Clone', open: cloneVM },
  reboot: { label: 'Reboot', open: reboot },
  rename: { label: 'Rename', open: rename },
};

/** @type {(vm: VM, look: Look) => void} */
function reboot({ name }, look) {
  form({
    title: `Reboot: ${name}`,
    text: `Duet's guest agent reboots ${name}. Without one, the VM is shut down and started again. Its clients are disconnected.`,
    yes: 'Reboot',
    act: () => startJob(ask('rebootVM', { name }), look),
  });
}

/** @type {(vm: VM, look: Look) => void} */
function rename(vm, look) {
  form({
    title: `Rename: ${vm.name}`,
    text: 'Its disks and MAC addresses stay the same.',
    fields: [nameField('New name', vm.name)],
    yes: 'Rename',
    act: async ({ name }) => {
      await ask('renameVM', { name: vm.name }, { name });
      await look();
      location.replace(vmLink(name));
    },
  });
}

/**
 * isOff says that a VM's disks can be changed.
 * @param {VM} vm
 */
export const isOff = (vm) => Boolean(vm.can?.includes('delete'));

/**
 * possible adds the actions with a dialog of their own to those that the host offers.
 * @param {VM} vm
 */
function possible(vm) {
  const can = vm.can ?? [];
  const drive = (isOff(vm) || vm.changes_cd) && Boolean(vm.boot);
  return [...can, vm.screen && can.includes('console') && 'screen', vm.memory_mib && 'change', vm.memory_mib && 'clone', isOff(vm) && 'import', drive && 'cd', drive && vm.cd && 'eject',
    isOff(vm) && 'rename', vm.runs_on && can.includes('shutdown') && 'reboot', can.includes('switchover') && 'test-failover'];
}

/**
 * actionButtons makes buttons for those of some actions that are possible now. They have to be made
 * again when key changes.
 * @param {VM} vm
 * @param {API.Host} host
 * @param {Look} look
 * @param {string[]} wanted
 */
export function actionButtons(vm, host, look, wanted) {
  const names = wanted.filter((name) => possible(vm).includes(name));
  const other = (vm.runs_on === host.peer ? host.name : host.peer) ?? '';
  const button = (/** @type {string} */ name) => {
    const { label, main, danger, text, open } = actions[name];
    const b = el('button', { class: danger ? 'danger' : main && 'main' }, name === 'switchover' ? `${label} to host ${other}` : label);
    b.addEventListener('click', async () => {
      b.disabled = !text && !open; // a dialog gives the focus back to a button that is enabled
      await act(name, vm, other, look);
      b.disabled = false;
    });
    return b;
  };
  return { key: [vm.name, names, other, vm.live, vm.runs_on, vm.cd, vm.condition, vm.disks], make: () => names.map(button) };
}

/**
 * perform sends an action's request, through the partner if the VM runs there.
 * @param {string} name
 * @param {VM} vm
 */
export async function perform(name, vm) {
  const { operation } = actions[name];
  const there = !vm.live && vm.condition !== 'crashed' && ['shutdown', 'stop', 'switchover', 'test-failover'].includes(name);
  await (there ? ask('orderPartner', { name: vm.name, action: name }) : operation && ask(operation, { name: vm.name }));
}

/**
 * act asks first, if the action needs it, and then does it.
 * @param {string} name
 * @param {VM} vm
 * @param {string} other
 * @param {Look} look
 */
async function act(name, vm, other, look) {
  const a = actions[name];
  if (a.open) {
    a.open(vm, look);
    return;
  }
  const go = async () => {
    await perform(name, vm);
    if (name === 'delete') {
      location.replace('#/vms');
    }
    await look();
  };
  if (!a.text) {
    await go().catch((failure) => tell(`${a.label} failed: ${vm.name}`, reason(failure)));
    return;
  }
  form({ title: `${a.label}: ${vm.name}`, text: a.text(vm, other), fields: a.fields?.(vm, other) ?? [], yes: a.label, danger: a.danger, act: go });
}
