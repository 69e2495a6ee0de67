// The view of one VM.
import { $, draw, el } from './dom.js';
import { actionButtons } from './actions.js';
import { showVMBackups } from './backups.js';
import { showCost } from './cost.js';
import { showVMDisks } from './disks.js';
import { showVMEvents } from './events.js';
import { showGraphs } from './graphs.js';
import { showLinks } from './nics.js';
import { badge, consoleLines, facts, fixLine, stateOfVM } from './parts.js';
import { showPendingChanges } from './nextstart.js';
import { showSnapshots } from './snapshots.js';
import { upkeepFacts } from './upkeep.js';
import { showNotes } from './vmnotes.js';
import { addressesOf, stateLine } from './vms.js';
import { bytes, lasting, milliseconds, moment, pageOf, several } from './words.js';

/**
 * @param {Status} status
 * @param {Look} look
 * @param {import('./route.js').Route} route
 */
export function showVM(status, look, { vm: name, span = 'hour' }) {
  const vm = /** @type {VM} */ (status.vms.find((v) => v.name === name));
  const state = stateOfVM(vm);
  draw($('#vm-state'), [state, vm.label], () => badge(state, vm.label));
  const { key, make } = actionButtons(vm, status.host, look,
    ['start', 'force-start', 'protect', 'console', 'screen', 'switchover', 'reboot', 'shutdown', 'change', 'rename', 'clone', 'test-failover', 'unprotect', 'stop', 'delete']);
  draw($('#vm-actions'), [key, vm.pending], make);
  showPendingChanges($('#vm-pending'), vm, look);
  showNotes($('#vm-notes'), vm);
  showLine(vm, status);
  showFacts($('#vm-summary'), summary(vm));
  showFacts($('#vm-hardware'), hardware(vm));
  showLinks($('#vm-links'), vm, look);
  showCost($('#cost'), vm.name);
  showGraphs(vm.name, span);
  showVMDisks($('#vm-disks'), vm, status.host, look);
  showSnapshots(vm, look);
  showVMBackups(status, vm.name, look);
  showVMEvents($('#vm-events'), vm.name);
}

/**
 * @param {HTMLElement} dl
 * @param {Parameters<typeof facts>[0]} rows
 */
function showFacts(dl, rows) {
  // Row by row: the lag changes each second, and somebody may be selecting the address.
  draw(dl, rows.map(([name, value]) => value && name), () => facts(rows));
  rows.filter(([, value]) => value).forEach(([, value], i) => draw($('dd', dl.children[i]), value, () => value || ''));
}

/**
 * @param {VM} vm
 * @param {Status} status
 */
function showLine(vm, { host, partner }) {
  const work = vm.disk_work?.doing ? vm.disk_work : undefined;
  const percent = work ? work.percent : vm.copy_percent;
  // A partner of an older release doesn't pass its consoles on.
  const elsewhere = vm.runs_on && vm.runs_on !== host.name && !vm.can?.includes('console') && partner?.addresses?.[0];
  draw($('#vm-line'), [vm.name, stateLine(vm), vm.fix, percent, elsewhere, vm.last_end], () => [
    stateLine(vm) && el('p', { class: 'line' }, stateLine(vm), fixLine(vm.fix)),
    consoleLines(vm.last_end?.console),
    percent !== undefined && el('progress', { max: 100, value: percent, 'aria-label': work ? 'Work on a disk' : 'State transfer' }),
    elsewhere && el('p', { class: 'operator' }, 'Its console is in the ', el('a', { href: pageOf(elsewhere) }, `web UI of host ${vm.runs_on}`), '.'),
  ]);
}

/**
 * @param {VM} vm
 * @returns {Parameters<typeof facts>[0]}
 */
function summary(vm) {
  const { checkpoints, failover, runs_on: primary, copy_on: secondary } = vm;
  return [
    ['Primary', primary ? `host ${primary}` : 'none'],
    ['Secondary', secondary ? `host ${secondary}` : 'none'],
    ['Secondary lag', secondary && milliseconds(vm.copy_lag_ms ?? 0)],
    ['Checkpoint pause', secondary && checkpoints?.count && milliseconds(checkpoints.pause_median_ms)],
    ['Slowed down', secondary && checkpoints && `${checkpoints.slowed_percent} % of the time`],
    ['IP address', addressesOf(vm).join(', ') || (primary && 'not seen yet')],
    ['Guest agent', primary && (vm.guest_agent ?? 'none answers, so backups are as after a power cut')],
    ['Allowed addresses', vm.addresses?.join(', ')],
    ['Locked', vm.locked && 'against deletion, rollback and replacement'],
    ['Uptime', primary && vm.clock_ns && lasting(vm.clock_ns / 1e9)],
    ['Last backup', vm.last_backup && moment(vm.last_backup)],
    ['Last crash', vm.last_end && `${moment(vm.last_end.at)}: ${vm.last_end.line || vm.last_end.cause.replaceAll('-', ' ')}`],
    ['Last failover', failover && `${moment(failover.at)}; took ${milliseconds(failover.live_ms)}`],
  ];
}

/**
 * @param {VM} vm
 * @returns {Parameters<typeof facts>[0]}
 */
function hardware(vm) {
  const firmware = vm.boot === 'bios' ? 'BIOS' : vm.boot && 'UEFI firmware';
  /** @type {API.NIC[]} */
  const nics = vm.nics ?? (vm.mac ? [{ mac: vm.mac }] : []);
  return [
    ['Memory', vm.memory_mib && bytes(vm.memory_mib * 2 ** 20)],
    ['Processor', `${several(vm.cpus ?? 1, 'vCPU')}${vm.cpu ? `, ${vm.cpu}` : ''}`],
    ['Protected by', vm.protection === 'checkpoints' ? 'Checkpoints: no recordings' : vm.protection && 'Lockstep'],
    ...nics.map(({ mac, vlan, mtu, disconnected }, i) => /** @type {[string, string]} */ (
      [`Network card ${i + 1}`, `MAC ${mac}${vlan ? `, VLAN ${vlan}` : ''}${mtu ? `, MTU ${mtu}` : ''}${disconnected ? ', disconnected' : ''}`])),
    ['Boot', firmware || 'Direct kernel boot'],
    ['Disk bus', vm.disk_bus && 'SATA'],
    ['Kernel arguments', vm.cmdline && `${vm.cmdline}${firmware ? ' (no effect with firmware)' : ''}`],
    ['Booted with', vm.booted],
    ['cloud-init', vm.cloud_init && 'configured'],
    ...upkeepFacts(vm),
  ];
}
