// What can be done to a virtual machine, and what is said before it is done.
import { ask, reason } from './api.js';
import { ejectCD, insertCD } from './cd.js';
import { changeVM } from './change.js';
import { openConsole } from './console.js';
import { certain, field, form, tell } from './dialog.js';
import { openDisks } from './disks.js';
import { copyImage } from './image.js';
import { openScreen } from './screen.js';

/**
 * Action is one that the API offers by the same name, or one with a dialog of its own.
 * @typedef {object} Action
 * @property {string} label what its button says
 * @property {boolean} [danger]
 * @property {(vm: VM, other: string) => string[]} [text] what is said before; without it nobody is asked. other is the host that doesn't
 *   run the VM, or that did.
 * @property {(vm: VM, other: string) => HTMLElement[]} [fields]
 * @property {(vm: VM) => [string, string]} [request] method and path, if they aren't those of the name
 * @property {(vm: VM, look: Look) => void} [open] shows the action's own dialog
 */

/** @type {Record<string, Action>} */
export const actions = {
  start: { label: 'Start' },
  shutdown: {
    label: 'Shut down',
    text: (vm) => [`${vm.name} is asked to shut down, as if somebody pressed its power button. Whoever works with it is cut off.`,
      'It stays off until it is started again.'],
  },
  stop: {
    label: 'Switch off',
    danger: true,
    text: (vm) => [`${vm.name} stops at once, as if its plug was pulled. What its programs haven't saved is lost.`,
      'To shut down is gentler. Do this only if that doesn\'t work.'],
  },
  switchover: {
    label: 'Move',
    text: (vm, other) => [`${vm.name} goes on at host ${other}, within a moment. Nothing is lost, nobody is cut off, and it stays protected.`],
  },
  unprotect: {
    label: 'Switch protection off',
    danger: true,
    text: (vm) => [`From then on ${vm.name} runs on one host only. If that host fails, ${vm.name} ends, and what wasn't saved is lost.`,
      'It stays so until you switch protection on again.'],
  },
  protect: { label: 'Switch protection on' },
  'force-start': {
    label: 'Start here …',
    danger: true,
    text: (vm, other) => [`${vm.name} ran on host ${other}, which doesn't answer. It may be running there all the same.`,
      `Go to host ${other} and look. Only if it is off, start ${vm.name} here: from its disk, as after a power cut.`],
    fields: (vm, other) => [certain(`Host ${other} is switched off. I have looked.`)],
  },
  delete: {
    label: 'Delete …',
    danger: true,
    text: (vm) => [`${vm.name} and all its disks are deleted. Nobody can bring them back.`],
    fields: (vm) => [field(`Type ${vm.name} to go on`, 'name', { required: true, pattern: vm.name, autocomplete: 'off' })],
    request: (vm) => ['DELETE', `/v1/vms/${vm.name}`],
  },
  console: { label: 'Console', open: (vm) => openConsole(vm.name) },
  screen: { label: 'Screen', open: (vm) => openScreen(vm.name) },
  import: { label: 'Copy an image onto a disk', open: (vm, look) => copyImage(vm.name, look) },
  disks: { label: 'Disks', open: (vm, look) => openDisks(vm.name, look) },
  cd: { label: 'Put a CD in', open: insertCD },
  eject: { label: 'Eject the CD', open: ejectCD },
  change: { label: 'Settings', open: changeVM },
};

/**
 * act asks first, if the action needs it, and then does it.
 * @param {string} name
 * @param {VM} vm
 * @param {string} other
 * @param {Look} look
 */
export async function act(name, vm, other, look) {
  const a = actions[name];
  if (a.open) {
    a.open(vm, look);
    return;
  }
  const there = !vm.live && ['shutdown', 'stop', 'switchover'].includes(name); // it runs on the other host, which is told
  const [method, path] = a.request?.(vm) ?? ['POST', `/v1/${there ? 'partner/' : ''}vms/${vm.name}/${name}`];
  const go = async () => {
    await ask(method, path);
    await look();
  };
  if (!a.text) {
    await go().catch((failure) => tell(`${vm.name}: that didn't work`, reason(failure)));
    return;
  }
  const label = a.label.replace(' …', '');
  form({
    title: name === 'switchover' ? `Move ${vm.name} to host ${other}?` : `${label}: ${vm.name}`,
    text: a.text(vm, other),
    fields: a.fields?.(vm, other) ?? [],
    yes: label, danger: a.danger, act: go,
  });
}
