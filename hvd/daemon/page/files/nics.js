// The buttons that connect and disconnect a VM's network cards.
import { draw, el } from './dom.js';
import { ask } from './api.js';
import { form } from './dialog.js';

/**
 * @param {HTMLElement} place
 * @param {VM} vm
 * @param {Look} look
 */
export function showLinks(place, vm, look) {
  const cards = vm.nics ?? [];
  draw(place, [vm.name, cards], () => cards.map(({ disconnected }, i) => el('button', {
    class: 'quiet', onclick: () => (disconnected ? connect : disconnect)(vm.name, i, look),
  }, `${disconnected ? 'Connect' : 'Disconnect'} card ${i + 1}`)));
}

/**
 * @param {string} name
 * @param {number} card from 0
 * @param {Look} look
 */
function connect(name, card, look) {
  form({
    title: `Connect card ${card + 1} of ${name}?`,
    text: "If this VM is a copy, first make sure that it no longer has its original's IP address.",
    yes: 'Connect',
    act: () => setLink(name, card, true, look),
  });
}

/**
 * @param {string} name
 * @param {number} card from 0
 * @param {Look} look
 */
function disconnect(name, card, look) {
  form({
    title: `Disconnect card ${card + 1} of ${name}?`,
    text: "This is like pulling its cable: clients can't reach the VM by this card until you connect it again.",
    yes: 'Disconnect',
    danger: true,
    act: () => setLink(name, card, false, look),
  });
}

/**
 * @param {string} name
 * @param {number} card from 0
 * @param {boolean} up
 * @param {Look} look
 */
async function setLink(name, card, up, look) {
  const { more_nics: more = [] } = await ask('getDefinition', { name });
  await ask('changeDefinition', { name }, card === 0 ? { disconnected: !up }
    : { more_nics: more.map((nic, i) => (i === card - 1 ? { ...nic, disconnected: !up } : nic)) });
  await look();
}
