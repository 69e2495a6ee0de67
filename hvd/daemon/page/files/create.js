// A new virtual machine: by a small form, or by its definition in JSON.
import { el } from './dom.js';
import { ask } from './api.js';
import { field, form } from './dialog.js';
import { hardwareFields } from './hardware.js';
import { free, room } from './room.js';

const GiB = 2 ** 30;

/**
 * @param {Look} look
 * @param {string} [where] the buttons for the next steps are
 */
export async function createVM(look, where = ': under More') {
  const r = await room();
  const json = el('textarea', { name: 'json', rows: 8, spellcheck: 'false', placeholder: '{"name": "db", "memory_mib": 2048, "disks": [{"name": "root", "size_bytes": 8589934592}]}' });
  const hardware = hardwareFields({});
  form({
    title: 'New virtual machine',
    fields: [
      field('Name', 'name', { pattern: '[a-z][a-z0-9\\-]{0,31}', autocomplete: 'off', autofocus: true }, 'Small letters, digits and hyphens'),
      field('Memory in MiB', 'memory', { type: 'number', min: 32, value: 2048 }),
      field('Disk in GiB', 'disk', { type: 'number', min: 1, value: 20 }, free(r)),
      hardware.element,
      el('details', {}, el('summary', {}, 'Or by its definition in JSON'), el('label', {}, 'Definition', json)),
    ],
    yes: 'Create',
    act: async (f) => {
      const definition = f.json.trim() || {
        name: f.name, memory_mib: Number(f.memory), disks: [{ name: 'root', size_bytes: Number(f.disk) * GiB }], ...hardware.all(),
      };
      const vm = await ask('POST', '/v1/vms', definition);
      await look();
      return `${vm.name} is there, and its disk is empty. Copy an image onto it${vm.boot ? ', or put a CD in,' : ''} before you start it${where}.`;
    },
  });
}
