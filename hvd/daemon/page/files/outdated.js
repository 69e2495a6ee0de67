// The owner's consent to continue on a volume that has gone back in time.
import { ask } from './api.js';
import { certain, form } from './dialog.js';
import { el } from './dom.js';
import { sentence } from './words.js';

/**
 * @param {API.Outdated} outdated
 * @param {Look} look
 */
export const acceptButton = ({ text }, look) => el('button', {
  class: 'operator danger',
  onclick: () => form({
    title: 'Accept the older state of the volume?',
    text: [sentence(text), 'If the newer data still exists, bring it back instead. Virtual machines then start again without this step.'],
    fields: [certain('I give up the data that the volume lacks.')],
    yes: 'Accept',
    danger: true,
    act: () => ask('acceptVolume').then(look),
  }),
}, 'Accept the older state');
