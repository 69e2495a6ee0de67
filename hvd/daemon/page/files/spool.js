// The form that plans the backup spool.
import { ask, Failure } from './api.js';
import { certain, field, form, question } from './dialog.js';
import { startJob } from './jobs.js';
import { GiB, sized, sizeOf } from './size.js';
import { bytes, capital, sentence } from './words.js';

/**
 * plan starts the job. If the pool's free space has to be confirmed, it asks and repeats that.
 * @param {number} size bytes
 */
const plan = (size) => ask('planSpool', {}, { bytes: size }).catch(async (failure) => {
  if (!(failure instanceof Failure) || failure.code !== 'pool-unchecked') {
    throw failure;
  }
  const fields = [certain('The LUN is thick, or its pool has that much free space.')];
  if (!await question({ title: 'Is there enough room?', text: sentence(capital(failure.message)), fields, yes: 'Write the spool' })) {
    throw new Error('Nothing was changed.');
  }
  return ask('planSpool', {}, { bytes: size, pool_has_room: true });
});

/**
 * @param {API.Spool | undefined} spool
 * @param {Look} look
 */
export const planSpool = (spool, look) => form({
  title: 'Plan the backup spool',
  text: ["While a backup waits for its destination, it keeps what the guest overwrites in the spool. At worst that is the size of the VM's disks.",
    'The space is written once, so that a thin pool really gives it: check first that the pool has it. New and growing disks can still take it.'],
  fields: [field('Size in GiB', 'size', { ...sized(GiB, 0), required: true },
    spool?.planned_bytes ? `${bytes(spool.planned_bytes)} are planned now. 0 removes the spool.` : 'None is planned now.')],
  yes: 'Plan',
  act: ({ size }) => startJob(plan(sizeOf(size, GiB)), look),
});
