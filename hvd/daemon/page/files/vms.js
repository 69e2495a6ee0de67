// The virtual machines: a card for each, with how it is, what it is made of, and what can be done to it.
import { $, draw, el, say } from './dom.js';
import { act, actions } from './actions.js';
import { upkeepFacts } from './upkeep.js';
import { bytes, capital, lasting, pageOf, sentence } from './words.js';

// first is the action that has its button on the card itself.
const first = ['start', 'force-start', 'protect'];

/**
 * @param {Status} status
 * @param {Look} look
 */
export function showVMs(status, look) {
  const cards = $('#vms');
  /** @type {Map<string | undefined, HTMLElement>} */
  const known = new Map([...cards.children].map((c) => [c.dataset.name, c]));
  for (const [i, vm] of status.vms.entries()) {
    let card = known.get(vm.name);
    if (!card) {
      card = make(vm);
      cards.insertBefore(card, cards.children[i]);
    }
    known.delete(vm.name);
    fill(card, vm, status, look);
  }
  known.forEach((card) => card.remove());
  cards.hidden = status.vms.length === 0;
}

/** @param {VM} vm */
function make(vm) {
  return el('li', { class: 'card vm', 'data-name': vm.name },
    el('span', { class: 'sign', 'aria-hidden': 'true' }),
    el('div', { class: 'what' }, el('h3', {}, vm.name), el('p', {}, el('span', { class: 'line' }), ' ', el('span', { class: 'where' })),
      el('progress', { max: 100, hidden: true })),
    el('div', { class: 'first' }),
    el('details', {}, el('summary', {}, 'More'), el('p', { class: 'elsewhere' }), el('div', { class: 'buttons' }), el('dl', {})));
}

/**
 * @param {HTMLElement} card
 * @param {VM} vm
 * @param {Status} status
 * @param {Look} look
 */
function fill(card, vm, status, look) {
  const { host } = status;
  card.dataset.grade = vm.grade;
  card.classList.toggle('off', vm.grade === 'ok' && !vm.runs_on);
  say($('.line', card), capital(sentence(vm.line, vm.since).replace(/^is /, '')));
  say($('.where', card), where(vm));
  const work = vm.disk_work;
  const bar = $('progress', card);
  const percent = work?.doing ? work.percent : vm.copy_percent;
  bar.hidden = percent === undefined;
  bar.value = percent ?? 0;
  bar.ariaLabel = work?.doing ? `Work on a disk of ${vm.name}` : `Copying the memory of ${vm.name}`;
  const can = (vm.can ?? []).filter((name) => name in actions);
  if (can.includes('delete')) { // so it is off
    can.unshift('import', 'disks');
  }
  if (vm.screen && can.includes('console')) { // it is reached in the same way
    can.splice(can.indexOf('console'), 0, 'screen');
  }
  if (vm.memory_mib) {
    can.splice(can.includes('delete') ? 2 : can.length, 0, 'change');
  }
  if (can.includes('delete') && vm.boot === 'firmware') {
    can.splice(2, 0, ...(vm.cd ? ['cd', 'eject'] : ['cd']));
  }
  const other = (vm.runs_on === host.peer ? host.name : host.peer) ?? '';
  const button = (/** @type {string} */ name) => el('button', {
    class: actions[name].danger ? 'danger' : '', onclick: (/** @type {Event} */ e) => press(e, name, () => act(name, vm, other, look)),
  }, name === 'switchover' ? `Move to host ${other}` : actions[name].label);
  const parts = [can, other, vm.live, vm.memory_mib, vm.cmdline, vm.cd, vm.condition];
  draw($('.first', card), parts, () => can.filter((n) => first.includes(n)).map(button));
  draw($('.buttons', card), parts, () => can.filter((n) => !first.includes(n)).map(button));
  elsewhere($('.elsewhere', card), vm, status);
  facts($('dl', card), vm);
}

/**
 * press does what a button says. Where no dialog opens, the button can't be pressed again until the host has done it; else it keeps the
 * focus, which comes back to it.
 * @param {Event} e
 * @param {string} name
 * @param {() => Promise<void>} does
 */
async function press(e, name, does) {
  const button = /** @type {HTMLButtonElement} */ (e.currentTarget);
  button.disabled = !actions[name].text && !actions[name].open;
  await does();
  button.disabled = false;
}

/**
 * elsewhere says where to go for the console of a VM that runs on the other host, unless this host passes it on.
 * @param {HTMLElement} p
 * @param {VM} vm
 * @param {Status} status
 */
function elsewhere(p, vm, { host, partner }) {
  const address = vm.runs_on && vm.runs_on !== host.name && !vm.can?.includes('console') ? partner?.addresses?.[0] : null;
  p.hidden = !address;
  draw(p, [address, vm.runs_on], () => (address ? ['Its console is on the ', el('a', { href: pageOf(address) }, `page of host ${vm.runs_on}`), '.'] : []));
}

/** @param {VM} vm */
function where(vm) {
  if (!vm.runs_on) {
    return '';
  }
  return `Runs on host ${vm.runs_on}` + (vm.copy_on ? `; host ${vm.copy_on} can take over at once.` : '.');
}

/**
 * facts are what the VM is made of, and numbers for those who want to know.
 * @param {HTMLElement} dl
 * @param {VM} vm
 */
function facts(dl, vm) {
  /** @type {[string, string][]} */
  const rows = [];
  if (vm.runs_on && vm.clock_ns) {
    rows.push(['Has run for', lasting(vm.clock_ns / 1e9)]);
  }
  if (vm.memory_mib) {
    rows.push(['Memory', bytes(vm.memory_mib * 2 ** 20)], ['Processor', '1 core']);
  }
  if (vm.disks) {
    rows.push([vm.disks.length === 1 ? 'Disk' : 'Disks', vm.disks.map((d) => `${d.name}${d.cd ? ' (CD)' : ''}, ${bytes(d.size_bytes)}`).join('; ')]);
  }
  for (const [i, { mac, vlan, mtu }] of (vm.nics ?? (vm.mac ? [{ mac: vm.mac }] : [])).entries()) {
    const card = `MAC ${mac}${vlan ? `, VLAN ${vlan}` : ''}${mtu ? `, MTU ${mtu}` : ''}`;
    rows.push(i > 0 ? [`Network card ${i + 1}`, card] : ['Network address', vm.address ? `${vm.address} (${card})` : card]);
  }
  if (vm.cpu) {
    rows.push(['Processor', vm.cpu]);
  }
  if (vm.boot === 'firmware') {
    rows.push(['Boots by', 'UEFI firmware and its own boot loader']);
  }
  if (vm.boot === 'firmware' ? vm.cmdline : vm.memory_mib) {
    rows.push(['Kernel arguments', `${vm.cmdline || 'none of its own'}${vm.boot === 'firmware' ? ' (no effect with firmware)' : ''}`]);
  }
  if (vm.cloud_init) {
    rows.push(['cloud-init', 'is given settings']);
  }
  rows.push(...upkeepFacts(vm));
  if (vm.booted) {
    rows.push(['Started with', vm.booted]);
  }
  if (vm.copy_on) {
    const lag = vm.copy_lag_ms ?? 0;
    rows.push(['Copy is behind by', `${lag.toFixed(lag < 10 ? 1 : 0)} ms`]);
  }
  if (vm.live && vm.protected) {
    rows.push(['Answers wait for the copy', `${vm.counters.delay_median_ms.toFixed(1)} ms`]);
  }
  if (vm.failover) {
    rows.push(['Last taken over', `${new Date(vm.failover.at).toLocaleString()}, ${Math.round(vm.failover.live_ms)} ms after the other host fell silent`]);
  }
  rows.push(['In the program\'s words', vm.role]);
  draw(dl, rows, () => rows.map(([name, value]) => el('div', {}, el('dt', {}, name), el('dd', {}, value))));
}
