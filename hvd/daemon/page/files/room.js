// The free space on the volume that both hosts share.
import { ask } from './api.js';
import { bytes } from './words.js';

/**
 * room asks how much space there is; {} if that isn't known.
 * @returns {Promise<Room>}
 */
export const room = () => ask('getVolume').catch(() => ({}));

/**
 * free says how much space a new disk can take, or nothing.
 * @param {Room} r
 */
export function free({ size_bytes: size, free_bytes: all = 0, largest_bytes: largest = 0 }) {
  if (!size) {
    return '';
  }
  const text = `The volume has ${bytes(all)} of ${bytes(size)} free`;
  return bytes(largest) === bytes(all) ? `${text}.` : `${text}; a disk can have ${bytes(largest)} of them at most.`;
}

/**
 * roomForCopy says how much space a copy of a VM, or of its snapshot, takes, and how much is free.
 * @param {VM} vm
 * @param {API.Snapshot} [snapshot]
 */
export async function roomForCopy({ disks = [] }, snapshot) {
  const size = snapshot?.disk_bytes ?? disks.reduce((sum, disk) => sum + disk.size_bytes, 0);
  return `It takes ${bytes(size)}. ${free(await room())}`;
}
