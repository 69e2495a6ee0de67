// The part of a form that says how a virtual machine boots, which processors and network cards it has, and what cloud-init in it is told.
import { el } from './dom.js';

const mostCards = 8;
const mostCPUs = 8;

/**
 * Part is one such part. read returns its fields of a definition as the form has them now, with null for what Duet is to choose.
 * @typedef {{ element: HTMLElement, read: () => Record<string, any> }} Part
 */

/**
 * hardwareFields are all parts, filled in from a definition. With locked they can only be looked at. changes returns a JSON merge patch
 * of what somebody has changed, and all what a new definition needs.
 * @param {Definition} definition
 * @param {boolean} [locked]
 */
export function hardwareFields(definition, locked = false) {
  const parts = [boot(definition), processors(definition), processor(definition), cards(definition), cloudInit(definition)];
  const read = () => Object.assign({}, ...parts.map((p) => p.read()));
  const before = read();
  const element = el('fieldset', { class: 'hardware', disabled: locked }, ...parts.map((p) => p.element));
  // A browser can't point at a mistake in what is folded away.
  element.addEventListener('invalid', (e) => /** @type {Element} */ (e.target).closest('details')?.setAttribute('open', ''), true);
  return {
    element,
    changes: () => Object.fromEntries(Object.entries(read()).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]))),
    all: () => JSON.parse(JSON.stringify(read(), (_, value) => value ?? undefined)),
  };
}

/**
 * @param {Definition} definition
 * @returns {Part}
 */
function boot(definition) {
  const select = el('select', { name: 'boot' },
    el('option', { value: '' }, 'Directly, by its Linux kernel'),
    el('option', { value: 'firmware', selected: definition.boot === 'firmware' }, 'By UEFI firmware'),
    el('option', { value: 'bios', selected: definition.boot === 'bios' }, 'By a BIOS'));
  return {
    element: el('label', {}, 'How it boots', select,
      el('span', { class: 'hint' }, 'With UEFI or a BIOS its own boot loader starts it, and it has a CD drive. UEFI needs an EFI system partition, a BIOS a boot sector.')),
    read: () => ({ boot: select.value || null }),
  };
}

/**
 * @param {Definition} definition
 * @returns {Part}
 */
function processors({ cpus = 1, protection = '', output }) {
  const count = el('input', { name: 'cpus', type: 'number', min: 1, max: mostCPUs, required: true, value: cpus });
  const method = el('select', { name: 'protection' }, el('option', { value: '' }, 'Lockstep'), el('option', { value: 'checkpoints' }, 'Checkpoints'));
  let chosen = protection; // it applies again when the count goes back to 1
  const several = () => Number(count.value) > 1;
  const show = () => {
    method.disabled = several();
    method.value = several() ? 'checkpoints' : chosen;
  };
  count.addEventListener('input', show);
  method.addEventListener('change', () => { chosen = method.value; });
  show();
  return {
    element: el('div', { class: 'stack' }, el('label', {}, 'vCPUs', count), el('label', {}, 'Protected by', method,
      el('span', { class: 'hint' }, 'Lockstep sends little and compares the replicas, but needs one vCPU and hosts of one CPU model. Checkpoints send the memory that changes, and reset the output level to verified.'))),
    // Checkpoints have only the default output level.
    read: () => ({ cpus: several() ? Number(count.value) : null, protection: chosen || null, output: method.value && output === 'received' ? null : output }),
  };
}

/**
 * @param {Definition} definition
 * @returns {Part}
 */
function processor({ cpu = '' }) {
  const models = [['', 'Default'], ['x86-64-v2', 'x86-64-v2: with AES'], ['x86-64-v3', 'x86-64-v3: with AES and AVX2']];
  const select = el('select', { name: 'cpu' }, ...models.map(([value, text]) => el('option', { value, selected: cpu === value }, text)));
  return {
    element: el('label', {}, 'CPU type', select,
      el('span', { class: 'hint' }, 'RHEL 10 and MongoDB need x86-64-v3. In lockstep the default has no defences against Spectre; with checkpoints it is the best that both hosts have.')),
    read: () => ({ cpu: select.value || null }),
  };
}

/**
 * @param {Definition} definition
 * @returns {Part}
 */
function cards({ mac, vlan, mtu, more_nics: more = [] }) {
  /** @type {ReturnType<typeof card>[]} */
  const rows = [];
  const list = el('div', { class: 'stack' });
  const summary = el('summary');
  const add = el('button', { type: 'button', class: 'quiet', onclick: () => append({}).focus() }, 'Add a network card');
  const count = () => {
    list.replaceChildren(...rows.map((row) => row.element));
    rows.forEach((row, i) => row.number(i + 1, rows.length > 1));
    summary.textContent = rows.length === 1 ? 'Network card' : `${rows.length} network cards`;
    add.disabled = rows.length >= mostCards;
  };
  const append = (/** @type {NIC} */ nic) => {
    const row = card(nic, () => {
      rows.splice(rows.indexOf(row), 1);
      count();
      add.focus();
    });
    rows.push(row);
    count();
    return row;
  };
  [{ mac, vlan, mtu }, ...more].forEach((nic) => append(nic));
  return {
    element: el('details', { open: more.length > 0 }, summary, el('div', { class: 'stack' }, list,
      el('span', { class: 'hint' }, 'The switch has to carry each VLAN to both hosts. An MTU above 1500 needs the same in their host.json.'), add)),
    read: () => {
      const [first, ...rest] = rows.map((row) => row.read());
      return { mac: first.mac ?? null, vlan: first.vlan ?? null, mtu: first.mtu ?? null, more_nics: rest.length > 0 ? rest : null };
    },
  };
}

/**
 * @param {NIC} nic
 * @param {() => void} remove
 */
function card(nic, remove) {
  const mac = el('input', { 'data-field': 'mac', value: nic.mac, placeholder: 'a new one', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  const vlan = el('input', { 'data-field': 'vlan', type: 'number', min: 1, max: 4094, value: nic.vlan, placeholder: 'none' });
  const mtu = el('input', { 'data-field': 'mtu', type: 'number', min: 1280, max: 9000, value: nic.mtu, placeholder: '1500' });
  const legend = el('legend');
  const button = el('button', { type: 'button', class: 'quiet', onclick: remove });
  return {
    element: el('fieldset', { class: 'nic' }, legend, el('label', {}, 'MAC address', mac), el('label', {}, 'VLAN', vlan), el('label', {}, 'MTU', mtu), button),
    focus: () => vlan.focus(),
    number: (/** @type {number} */ n, /** @type {boolean} */ spare) => {
      legend.textContent = `Card ${n}`;
      button.textContent = `Remove card ${n}`;
      button.hidden = !spare;
    },
    read: () => ({ mac: mac.value.trim() || undefined, vlan: Number(vlan.value) || undefined, mtu: Number(mtu.value) || undefined }),
  };
}

/**
 * @param {Definition} definition
 * @returns {Part}
 */
function cloudInit({ cloud_init: told }) {
  const text = (/** @type {string} */ name, /** @type {string} */ placeholder, value = '') => {
    const area = el('textarea', { name, rows: 3, placeholder, spellcheck: 'false', autocapitalize: 'off' });
    area.value = value;
    return area;
  };
  const on = el('input', { type: 'checkbox', name: 'cloud_init', checked: Boolean(told) });
  const hostname = el('input', { name: 'hostname', value: told?.hostname, placeholder: "the virtual machine's name", autocomplete: 'off', autocapitalize: 'off' });
  const keys = text('ssh_keys', 'ssh-ed25519 AAAA… me@laptop', told?.ssh_keys?.join('\n'));
  const userData = text('user_data', '#cloud-config', told?.user_data);
  const network = text('network', 'version: 2', told?.network);
  const fields = el('div', { class: 'stack', hidden: !told }, el('label', {}, 'Host name', hostname), el('label', {}, 'Public SSH keys, one a line', keys),
    el('label', {}, 'User data', userData), el('label', {}, 'Network configuration', network),
    el('span', { class: 'hint' }, 'After a change cloud-init takes the system for a new one, and makes new SSH host keys.'));
  on.addEventListener('change', () => { fields.hidden = !on.checked; });
  const filled = (/** @type {HTMLTextAreaElement} */ area) => (area.value.trim() ? area.value : null);
  return {
    element: el('details', {}, el('summary', {}, 'cloud-init'),
      el('div', { class: 'stack' }, el('label', { class: 'tick' }, on, 'Give settings to cloud-init in the guest, as cloud images have it'), fields)),
    read: () => {
      const lines = keys.value.split('\n').map((line) => line.trim()).filter((line) => line && !line.startsWith('#'));
      const all = { hostname: hostname.value.trim() || null, ssh_keys: lines.length > 0 ? lines : null, user_data: filled(userData), network: filled(network) };
      return { cloud_init: on.checked ? all : null };
    },
  };
}
