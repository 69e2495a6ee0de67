// @ts-nocheck
// New servers: they start from this host over the network, and put the system on a disk of theirs.
import { $, draw, el } from './dom.js';
import { ask } from './api.js';
import { certain, form, open } from './dialog.js';
import { polled } from './polled.js';
import { bytes, time } from './words.js';

const every = 2000; // ms between questions while the dialog is open

// newServer lets servers start from this host for a while, and shows which do.
export async function newServer() {
  const state = el('div', { role: 'status' });
  const d = open('Network-boot a new server',
    el('p', {}, 'An empty server can boot from this host (PXE or HTTP boot): over the direct cable, or over the network.'), state,
    el('div', { class: 'buttons' }, el('button', { class: 'quiet', onclick: () => d.close() }, 'Close')));
  const show = (n) => draw(state, n, () => (n.until ? invited(n, act) : [
    el('p', {}, 'For 15 minutes, each server that asks for it gets the system. Nothing is written to its disks.'),
    el('div', { class: 'buttons' },
      el('button', { class: 'main', onclick: () => act('beginNetboot', {}) }, 'Over the direct cable'),
      el('button', { onclick: () => act('beginNetboot', { lan: true }) }, 'Over the network too')),
  ]));
  const act = async (id, body) => {
    try {
      show(await ask(id, {}, body));
    } catch (failure) {
      draw(state, failure.message, () => el('p', { class: 'error', role: 'alert' }, failure.message));
    }
  };
  while (d.isConnected) {
    await act('getNetboot');
    await new Promise((resolve) => { setTimeout(resolve, every); });
  }
}

function invited(n, act) {
  return [
    el('p', {}, `Until ${time(n.until)}, power the new server on, and choose network boot in its firmware.`),
    el('ul', { class: 'machines' }, ...(n.machines ?? []).map((m) => el('li', {},
      el('b', {}, m.mac || m.address), m.percent < 100 ? ` has loaded ${m.percent} %` : ' is booting. Pair it with this host by the code on its screen.'))),
    el('div', { class: 'buttons' }, el('button', { onclick: () => act('endNetboot') }, 'Stop network boot')),
  ];
}

// showLocalDisks offers to install to a disk, on a host that runs from a stick or from memory.
// Only during an installation does the list change often.
const seldom = 15_000; // ms between questions

let busy = false;

export function showLocalDisks(look) {
  const disks = polled('listHostDisks', {}, busy ? every : seldom).data ?? [];
  busy = disks.some((disk) => disk.doing && disk.doing !== 'installed');
  $('#install').hidden = disks.length === 0;
  draw($('#disks'), disks, () => disks.map((disk) => el('li', {},
    el('span', {}, el('b', {}, disk.name), ` ${disk.model ?? ''}, ${bytes(disk.size_bytes)}`), el('span', { class: disk.error ? 'trouble' : 'hint' }, doing(disk)),
    !disk.refused && !disk.doing && el('button', { class: 'operator', onclick: () => install(disk, look) }, 'Install to this disk'))));
}

function doing(disk) {
  if (disk.error || disk.refused) {
    return disk.error || disk.refused;
  }
  return disk.doing === 'installed' ? 'Installed. Remove the USB stick, and restart the host.' : (disk.doing ? `${disk.doing}, ${disk.percent ?? 0} %` : '');
}

function install(disk, look) {
  form({
    title: `Install Duet to ${disk.name}?`,
    text: [`All that is on ${disk.name} (${disk.model ?? 'disk'}, ${bytes(disk.size_bytes)}) is lost.`, 'This host\'s name, key and partner are copied.'],
    fields: [certain('Nothing on that disk is needed any more.')],
    yes: 'Install',
    danger: true,
    act: async () => { await ask('install', { disk: disk.name }); await look(); },
  });
}
