// The changes that wait for a VM's next start.
import { draw, el } from './dom.js';
import { ask, reason } from './api.js';
import { certain, form, tell } from './dialog.js';
import { startJob } from './jobs.js';
import { hint } from './parts.js';
import { capital } from './words.js';

/**
 * @param {HTMLElement} root
 * @param {VM} vm
 * @param {Look} look
 */
export function showPendingChanges(root, vm, look) {
  const { name, pending = [] } = vm;
  const runs = Boolean(vm.runs_on);
  root.hidden = pending.length === 0;
  const withdraw = (fields = '') => ask('withdrawChanges', { name, fields })
    .then(look, (failure) => tell(`Pending changes of ${name}`, reason(failure)));
  draw(root, [name, pending, runs], () => (root.hidden ? [] : [
    el('div', { class: 'title' }, el('h2', {}, 'Pending changes'), el('div', { class: 'buttons operator' },
      el('button', { onclick: () => withdraw() }, 'Withdraw all'),
      el('button', { class: 'main', onclick: () => apply(name, pending, runs, look) }, runs ? 'Restart and apply' : 'Apply and start'))),
    el('ul', { class: 'rows' }, ...pending.map(({ field, line, deletes }) => el('li', {},
      el('span', { class: deletes && 'trouble' }, deletes ? capital(line) : line),
      el('button', { class: 'quiet operator', 'aria-label': `Withdraw: ${line}`, onclick: () => withdraw(field) }, 'Withdraw')))),
    hint('They apply when somebody starts the VM after it was off. A failover or a reboot inside the guest never applies them.'),
  ]));
}

/**
 * @param {string} name
 * @param {API.PendingChange[]} pending
 * @param {boolean} runs
 * @param {Look} look
 */
function apply(name, pending, runs, look) {
  const danger = pending.some(({ deletes }) => deletes);
  form({
    title: `Apply pending changes: ${name}`,
    text: [runs ? `${name} is shut down and started with these changes. Its clients are disconnected.` : `${name} is started with these changes.`,
      el('ul', {}, ...pending.map(({ line }) => el('li', {}, line)))],
    fields: danger ? [certain('Nothing on the deleted disks is needed any more.')] : [],
    yes: 'Apply',
    danger,
    act: () => startJob(ask('applyChanges', { name }), look),
  });
}
