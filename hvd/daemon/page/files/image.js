// An image that becomes the content of a disk: looked at when it is chosen, and sent only if the disk takes it.
import { el } from './dom.js';
import { ask, Failure, reason } from './api.js';
import { certain, field, form, tell } from './dialog.js';
import { read } from './source.js';
import { bytes, capital, sentence } from './words.js';

const every = 500; // ms between questions for a disk
const patience = 10_000; // ms until the host must have heard that an image was broken off
const head = 64 * 1024; // bytes that the host judges an image by, with those at its end
const end = 512;

/**
 * copyImage makes an image the content of a disk of a VM that is off.
 * @param {string} vm
 * @param {Look} look
 */
export async function copyImage(vm, look) {
  let disks;
  try {
    disks = (await ask('listDisks')).filter((/** @type {API.Disk} */ disk) => disk.vm === vm && !disk.cd);
  } catch (failure) {
    tell(`Disks of ${vm}`, reason(failure));
    return;
  }
  const found = el('p', { role: 'status' });
  const disk = el('select', { name: 'disk' }, ...disks.map((d) => el('option', { value: d.name }, `${d.name}, ${bytes(d.size_bytes)}`)));
  const file = field('Image', 'image', { type: 'file', required: true }, 'A disk: raw, qcow2, VMDK, VHD, VHDX or VDI; or an OVA');
  const input = /** @type {HTMLInputElement} */ (file.querySelector('input'));
  const inspect = async () => {
    const image = input.files?.[0];
    if (!image) {
      return;
    }
    found.className = 'hint';
    found.textContent = 'Inspecting …';
    const line = await judge(vm, disk.value, image).catch((failure) => failure);
    if (input.files?.[0] === image) { // else another one is being looked at
      found.className = line instanceof Error ? 'error' : 'hint';
      found.textContent = line instanceof Error ? sentence(capital(line.message)) : line;
    }
  };
  input.addEventListener('change', inspect);
  disk.addEventListener('change', inspect);
  form({
    title: `Import a disk image into ${vm}`,
    text: ['All that is on the disk is lost. Keep this page open until the end.'],
    fields: [el('label', {}, 'Disk', disk), file, found, certain('Nothing on that disk is needed any more.')],
    yes: 'Import',
    danger: true,
    act: async (fields, say, closed) => {
      found.textContent = '';
      await judge(vm, fields.disk, fields.image);
      const { filled } = await read({ files: [fields.image] }, { vm, disks: [fields.disk] }, say, closed).catch(async (failure) => {
        throw new Error(`${closed.aborted ? 'You cancelled the import.' : sentence(reason(failure))} ${await left(vm, fields.disk)}`, { cause: failure });
      });
      await look();
      return verdict(filled[0]);
    },
  });
}

/**
 * verdict is what the host says of a disk that has got an image, in paragraphs.
 * @param {API.Disk} filled
 */
export function verdict({ name, note, findings = [] }) {
  return [`Disk ${name} holds the image.${note ? ` ${sentence(note)}` : ''}`, ...findings.map((f) => `${sentence(f.text)} ${f.cure.startsWith('Fixed') ? sentence(f.cure) : f.cure}`)];
}

/**
 * judge has the host look at an image's beginning, end and size, and returns what it is. It fails if the disk doesn't take it.
 * @param {string} vm
 * @param {string} disk
 * @param {File} image
 */
async function judge(vm, disk, image) {
  if (/-f\d{3}\.vmdk$/i.test(image.name)) { // a raw piece of a split disk shows only by its name, which a sample lacks
    await read({ files: [image] }, {}, () => {}, new AbortController().signal);
  }
  const sample = new Blob([image.slice(0, head), image.size > head ? image.slice(-end) : '']);
  try {
    const { what, note } = await ask('checkImage', { name: vm, disk, size: image.size }, sample);
    return `It is ${what}.${note ? ` ${note}` : ''}`;
  } catch (failure) {
    if (!(failure instanceof Failure) || failure.status !== 400) {
      throw failure;
    }
    const { disks } = await read({ files: [image] }, {}, () => {}, new AbortController().signal); // it may have a disk in it
    if (disks[0].size_bytes === image.size) { // it is one, and the host has said what is wrong with it
      throw failure;
    }
    if (disks[0].empty) {
      throw new Error('Its first disk is empty.', { cause: failure });
    }
    const others = disks.length > 1 ? ` That is the first of ${disks.length}: to get all, import it as a virtual machine.` : '';
    return `It has a disk of ${bytes(disks[0].size_bytes)} in it.${others}`;
  }
}

/**
 * left says what a disk holds when an image was broken off. The host hears of that a moment later.
 * @param {string} vm
 * @param {string} name
 */
async function left(vm, name) {
  const find = async () => (await ask('listDisks').catch(() => [])).find((/** @type {API.Disk} */ disk) => disk.vm === vm && disk.name === name);
  let disk = await find();
  for (const until = Date.now() + patience; disk?.doing === 'importing' && Date.now() < until; disk = await find()) {
    await new Promise((resolve) => { setTimeout(resolve, every); });
  }
  switch (disk?.state) {
    case 'partial':
      return `Disk ${name} holds a part of the image only, and ${vm} can't be started until a whole one is imported. Import the same file to resume.`;
    case 'ready':
      return `Disk ${name} holds what it held before or, if all of it had arrived, the image.`;
    default:
      return `Import an image into disk ${name} before you start ${vm}.`;
  }
}
