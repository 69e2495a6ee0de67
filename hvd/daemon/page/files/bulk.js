// Starting or shutting down the VMs that are selected in the list.
import { $, el, say } from './dom.js';
import { perform } from './actions.js';
import { reason } from './api.js';
import { form } from './dialog.js';
import { list, sentence, several } from './words.js';

/** @type {Set<string>} */
const selected = new Set();
/** @type {VM[]} those that the filter lets through */
let shown = [];

const chosen = () => shown.filter((vm) => selected.has(vm.name));

/**
 * selector is the box in a VM's row.
 * @param {string} name
 */
export const selector = (name) => el('input', {
  type: 'checkbox', class: 'operator', value: name, 'aria-label': `Select ${name}`, onchange: () => select([name], !selected.has(name)),
});

/** @type {(names: string[], on: boolean) => void} */
function select(names, on) {
  names.forEach((name) => selected[on ? 'add' : 'delete'](name));
  showSelection(shown);
}

/**
 * showSelection drops VMs that aren't listed any more, so that no action reaches a hidden one.
 * @param {VM[]} vms
 */
export function showSelection(vms) {
  shown = vms;
  selected.forEach((name) => vms.some((vm) => vm.name === name) || selected.delete(name));
  for (const box of $('#vms tbody').querySelectorAll('input')) {
    box.checked = selected.has(box.value);
  }
  const all = selected.size > 0 && selected.size === vms.length;
  Object.assign($('#select-all'), { checked: all, indeterminate: selected.size > 0 && !all });
  $('#bulk').hidden = vms.length === 0;
  $('#bulk .buttons').hidden = selected.size === 0;
  say($('#bulk .hint'), selected.size > 0 ? `${selected.size} selected` : '');
}

const texts = {
  start: { yes: 'Start', note: 'They start now, whatever their start order is.' },
  shutdown: { yes: 'Shut down', note: 'Each is asked as by its power button, and its clients are disconnected. They stay off until they are started again.' },
};

/**
 * actOnSelection goes on after a refusal. The dialog then stays, and repeats only what has failed.
 * @param {keyof typeof texts} action
 * @param {Look} look
 */
export function actOnSelection(action, look) {
  const { yes, note } = texts[action];
  const able = () => chosen().filter((vm) => vm.can?.includes(action));
  const names = able().map((vm) => vm.name);
  const others = [...selected].filter((name) => !names.includes(name));
  form({
    title: `${yes} ${several(names.length, 'VM')}`,
    text: [names.length > 0 && `${yes}: ${list(names)}.`, names.length > 0 && note,
      others.length > 0 && `Left out, as their state doesn't allow it: ${list(others)}.`].filter(Boolean),
    yes,
    act: async (_, progress, closed) => {
      const failures = [];
      const vms = able().filter((vm) => names.includes(vm.name));
      for (const [i, vm] of vms.entries()) {
        closed.throwIfAborted();
        progress(`${vm.name} …`, i / vms.length);
        try {
          await perform(action, vm);
          select([vm.name], false);
        } catch (failure) {
          failures.push(`${vm.name}: ${sentence(reason(failure))}`);
        }
      }
      await look();
      if (failures.length > 0) {
        throw new Error(`${failures.length} of ${several(vms.length, 'VM')} failed.\n${failures.join('\n')}`);
      }
    },
  });
}

$('#select-all').addEventListener('change', () => select(shown.map((vm) => vm.name), $('#select-all').checked));
