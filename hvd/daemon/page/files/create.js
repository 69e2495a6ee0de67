// A new virtual machine: by a small form, or by its definition in JSON.
import { $, el } from './dom.js';
import { ask, reason } from './api.js';
import { checkCD } from './cd.js';
import { field, form, nameField } from './dialog.js';
import { hardwareFields } from './hardware.js';
import { free, room } from './room.js';
import { vmLink } from './route.js';
import { GiB, sized, sizeOf } from './size.js';
import { chooser } from './source.js';
import { fields } from './vmfields.js';

const forExperts = ['cpu', 'protection', 'disk_bus', 'cmdline', 'rtc'];

/**
 * @param {Look} look
 * @param {boolean} [stay] in the current view, and don't open the new VM's
 */
export async function createVM(look, stay = false) {
  const r = await room();
  const json = el('textarea', { name: 'json', rows: 8, spellcheck: 'false', placeholder: '{"name": "db", "memory_mib": 2048, "disks": [{"name": "root", "size_bytes": 8589934592}]}' });
  const hardware = hardwareFields({});
  const advanced = forExperts.map((name) => $(`[name=${fields[name].word || name}]`, hardware.element).closest('label'));
  hardware.element.append(el('details', {}, el('summary', {}, 'Advanced'), el('div', { class: 'stack' }, ...advanced)));
  const iso = chooser('Install from an ISO', 'Optional. Keep this page open until it is copied.', false);
  const hasISO = () => [...iso.element.querySelectorAll('input')].some((input) => input.value.trim());
  iso.element.addEventListener('input', () => {
    const boot = $('[name=boot]', hardware.element);
    $('[value=""]', boot).disabled = hasISO(); // direct boot has no CD drive
    boot.value ||= hasISO() ? 'firmware' : '';
  });
  form({
    title: 'Create VM',
    fields: [
      nameField('Name'),
      field('Disk in GiB', 'disk', { ...sized(GiB), value: 20 }, free(r)),
      iso.element,
      hardware.element,
      el('details', {}, el('summary', {}, 'Or by its definition in JSON'), el('label', {}, 'Definition', json)),
    ],
    yes: 'Create',
    act: async (f, say, closed) => {
      const insert = hasISO() && await checkCD(iso.read(), say, closed);
      const definition = f.json.trim() || {
        name: f.name, disks: [{ name: 'root', size_bytes: sizeOf(f.disk, GiB) }], ...hardware.all(),
      };
      const vm = await ask('createVM', {}, definition);
      // The VM exists now, so the form must not offer to create it again.
      const withCD = insert && await insert(vm.name).then(
        () => `${vm.name} is created, with the CD in its drive. Start it, and open its screen to install.`,
        (failure) => `${vm.name} is created, but inserting the CD failed: ${reason(failure)}`);
      if (withCD && closed.aborted) {
        throw new Error(withCD);
      }
      await look();
      if (!stay) {
        location.hash = vmLink(vm.name);
      }
      return withCD || `${vm.name} is created, with an empty disk. Import a disk image${vm.boot ? ' or insert a CD' : ''} before you start it.`;
    },
  });
}
