// When a virtual machine starts after a power cut, by what it counts as up, and whether it is restarted when it hangs.
import { el } from './dom.js';
import { list } from './words.js';

/**
 * upkeepFields are that part of a form, filled in from a definition. changes returns a JSON merge patch of what somebody has changed.
 * @param {Upkeep} definition
 */
export function upkeepFields({ start, up_port: upPort, up_address: upAddress, restart_hung: restartHung, no_freeze: noFreeze }) {
  const input = (/** @type {string} */ name, /** @type {string | undefined} */ value, /** @type {string} */ placeholder) => el('input', {
    name, value, placeholder, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false',
  });
  const after = input('start_after', start?.after?.join(', '), 'none');
  const delay = input('start_delay', start?.delay, 'none');
  const timeout = input('start_timeout', start?.timeout, '5m');
  const port = el('input', { name: 'up_port', type: 'number', min: 1, max: 65535, value: upPort, placeholder: 'none' });
  const address = input('up_address', upAddress, 'the one that it announces');
  const restart = input('restart_hung', restartHung, 'never');
  const unfrozen = el('input', { type: 'checkbox', name: 'no_freeze', checked: Boolean(noFreeze) });
  const labelled = (/** @type {string} */ label, /** @type {HTMLElement} */ field, /** @type {string} */ hint) => el('label', {}, label, field, el('span', { class: 'hint' }, hint));
  const element = el('details', {}, el('summary', {}, 'Start order and restart'), el('div', { class: 'stack' },
    labelled('After a power cut it starts after', after, 'Names of virtual machines, with commas between. If you start it yourself, it waits for none.'),
    labelled('Delay', delay, 'How long they have to be up before it starts, such as 30s.'),
    labelled('Longest wait for them', timeout, 'Then it starts without them.'),
    labelled('It counts as up by the TCP port', port, 'For those that start after it. Without a port it is up when its agent answers.'),
    labelled('Address of that port', address, 'The hosts must be able to reach it.'),
    labelled('If it hangs, restart it after', restart, 'Such as 2m, and at least 1m. It needs the agent.'),
    el('label', { class: 'tick' }, unfrozen, "Don't freeze its file systems for backups and snapshots")));
  // A browser can't point at a mistake in what is folded away.
  element.addEventListener('invalid', () => element.setAttribute('open', ''), true);
  const text = (/** @type {HTMLInputElement} */ field) => field.value.trim() || null;
  /** @returns {Record<string, unknown>} */
  const read = () => {
    const names = after.value.split(/[\s,;]+/).filter(Boolean);
    return {
      start: { after: names.length > 0 ? names : null, delay: text(delay), timeout: text(timeout) },
      up_port: Number(port.value) || null, up_address: text(address), restart_hung: text(restart), no_freeze: unfrozen.checked || null,
    };
  };
  const before = read();
  return {
    element,
    changes: () => Object.fromEntries(Object.entries(read()).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]))),
  };
}

/**
 * upkeepFacts say the same in a VM's view.
 * @param {VM} vm
 */
export function upkeepFacts({ start, up, up_port: port, restart_hung: restart }) {
  /** @type {[string, string][]} */
  const rows = [];
  if (start?.after) {
    rows.push(['Starts after', list(start.after) + (start.delay ? `, with a delay of ${start.delay}` : '')]);
  } else if (start?.delay) {
    rows.push(['Starts after', `a delay of ${start.delay}`]);
  }
  if (up || port) {
    rows.push([up ? 'Is up' : 'Counts as up', port ? `by its port ${port}` : 'by its agent']);
  }
  if (restart) {
    rows.push(['If it hangs', `it is restarted after ${restart}`]);
  }
  return rows;
}
