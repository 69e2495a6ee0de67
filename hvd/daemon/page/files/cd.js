// The CD in the drive of a virtual machine. It is one of its disks, which the definition names.
import { ask, reason } from './api.js';
import { form } from './dialog.js';
import { chooser, diskSize, read } from './source.js';
import { sentence } from './words.js';

/**
 * @param {VM} vm
 * @param {Look} look
 */
export function insertCD(vm, look) {
  const from = chooser('Image of a CD or DVD', 'An ISO file', false);
  form({
    title: `Insert a CD into ${vm.name}`,
    text: [vm.changes_cd ? 'The guest gets it when it is uploaded, even if it has locked its drive. Keep this page open until the end.'
      : `${vm.name} starts from it if none of its disks boots. Keep this page open until the end.`,
      ...(vm.cd ? [`The CD that it has now, disk ${vm.cd}, is deleted.`] : [])],
    fields: [from.element],
    yes: 'Insert',
    act: async (_, say, closed) => {
      if (vm.changes_cd) {
        await read(from.read(), { cd: true, insert: true, vm: vm.name }, say, closed);
      } else {
        const insert = await checkCD(from.read(), say, closed);
        await insert(vm.name);
      }
      await look();
      return `${vm.name} has the CD in its drive.`;
    },
  });
}

/**
 * checkCD refuses a wrong file before anything is changed, and returns what inserts a right one.
 * @param {import('./source.js').Source} source
 * @param {import('./dialog.js').Progress} say
 * @param {AbortSignal} closed
 */
export async function checkCD(source, say, closed) {
  const found = await read(source, { cd: true }, say, closed);
  return async (/** @type {string} */ vm) => {
    const disk = await makeDrive(vm, diskSize(found.disks[0].size_bytes));
    try {
      await read(source, { cd: true, vm, disks: [disk] }, say, closed);
    } catch (failure) {
      const why = closed.aborted ? 'You cancelled the import.' : sentence(reason(failure));
      throw new Error(`${why} The CD isn't complete: insert one again, or eject it, before you start ${vm}.`, { cause: failure });
    }
  };
}

/**
 * makeDrive gives a VM an empty CD in place of the one it has, and returns the name of its disk.
 * @param {string} vm
 * @param {number} size in bytes
 */
async function makeDrive(vm, size) {
  const disks = (await ask('listDisks')).filter((/** @type {API.Disk} */ disk) => disk.vm === vm);
  const former = disks.find((disk) => disk.cd);
  if (former?.size_bytes === size) {
    return former.name;
  }
  if (former) {
    await ask('deleteDisk', { name: vm, disk: former.name });
  }
  const taken = new Set(disks.filter((disk) => !disk.cd).map((disk) => disk.name));
  let name = 'cd';
  for (let n = 2; taken.has(name); n++) {
    name = `cd${n}`;
  }
  await ask('addDisk', { name: vm, disk: name }, { size_bytes: size });
  try {
    await ask('changeDefinition', { name: vm }, { cd: name });
  } catch (failure) {
    await ask('deleteDisk', { name: vm, disk: name }).catch(() => {}); // else it shows among the disks
    throw failure;
  }
  return name;
}

/**
 * @param {VM} vm
 * @param {Look} look
 */
export function ejectCD(vm, look) {
  form({
    title: `Eject the CD of ${vm.name}?`,
    text: [`Its image on the volume, disk ${vm.cd}, is deleted.`,
      ...(vm.changes_cd ? ['The guest loses it at once, even if it has locked its drive.'] : [])],
    yes: 'Eject',
    act: async () => {
      const now = await ask('getDefinition', { name: vm.name });
      if (now.cd !== vm.cd) {
        throw new Error('Somebody has changed the CD meanwhile. Nothing is deleted.');
      }
      await (vm.changes_cd ? ask('ejectCD', { name: vm.name }) : ask('deleteDisk', { name: vm.name, disk: vm.cd ?? '' }));
      await look();
    },
  });
}
