// The commands in a fix that the web UI can carry out itself, and their buttons.
import { el } from './dom.js';
import { actionButtons } from './actions.js';
import { testAlert } from './alerts.js';
import { backUp, verify } from './backups.js';
import { exitMaintenance } from './maintenance.js';
import { actionsOf } from './mirror.js';
import { acceptButton } from './outdated.js';
import { pair } from './pairing.js';
import { onFix } from './parts.js';
import { planSpool } from './spool.js';

/** @typedef {(status: Status, look: Look, ...words: string[]) => HTMLElement | false | undefined} Control */

/** @type {(label: string, onclick: () => unknown) => HTMLElement} */
const button = (label, onclick) => el('button', { type: 'button', onclick }, label);

/** @type {(label: string, href: string) => HTMLElement} */
const link = (label, href) => el('a', { class: 'button', href }, label);

/** @type {Status} A button may be pressed long after it was drawn. */
let latest;

/** @type {(label: string) => Control} */
const ofMirror = (label) => (_, look) => {
  const action = () => (latest.mirror && actionsOf(latest.mirror, latest)[label]) || undefined;
  return action() && button(label, () => action()?.(latest.host, look));
};

/** @type {Control} */
function ofVM({ vms, host }, look, action, name) {
  const vm = vms.find((v) => v.name === name);
  return vm && actionButtons(vm, host, look, [action]).make()[0];
}

/**
 * A pattern's groups become its control's words. A forced start that a fix wants at another host
 * stays a command, since the button acts on this one.
 * @type {[RegExp, Control][]}
 */
const controls = [
  [/duet volume replace \S+ DEVICE/, ofMirror('Replace disk')],
  [/duet volume witness/, ofMirror('Change witness')],
  [/duet volume scrub --use-older-copy/, ofMirror('Use older copy')],
  [/duet volume scrub --zero-unreadable/, ofMirror('Zero unreadable sectors')],
  [/duet volume scrub(?! --)/, ofMirror('Scrub')],
  [/duet volume keep HOST/, ofMirror('Keep one copy')],
  [/duet volume grow/, ofMirror('Grow')],
  [/(?<![Aa]t (?:that host|host \S+): )duet volume force(?: [\w-]+)?$/, ofMirror('Force start')],
  [/duet volume accept/, ({ outdated }, look) => outdated && acceptButton(outdated, look)],
  [/duet volume spool \w+/, ({ spool }, look) => spool && button('Plan backup spool', () => planSpool(spool, look))],
  [/duet volume check/, () => link('Volume check', '#/storage')],
  [/duet host undrain ([\w-]+)/, ({ host }, look, name) => button('Exit maintenance mode', () => exitMaintenance(name, host, look))],
  [/duet host pair$/, (_, look) => button('Pair with another host', () => pair(look))],
  [/duet host check(?= and )/, () => link('Health check', '#/hosts')],
  [/duet host check ([\w-]+)/, ({ host }, _, name) => name === host.name && link('Health check', '#/hosts')],
  [/duet host set \S+ certificate=@FILE/, () => link('Settings', '#/settings')],
  [/duet vm (start|stop) ([\w-]+)/, ofVM],
  [/duet vm (force-start) ([\w-]+) [\w-]+/, ofVM],
  [/duet vm backup ([\w-]+)$/, (_, look, name) => button('Back up now', () => backUp(name, look))],
  [/duet backup verify/, (_, look) => button('Verify all', () => verify({}, look))],
  [/duet alert test/, (_, look) => button('Send test alert', () => testAlert(look))],
  [/duet events(?: [\w-]+$)?/, () => link('Events', '#/events')],
];

/**
 * offerFixes gives buttons to the fixes that are drawn from now on.
 * @param {Status} status
 * @param {Look} look
 */
export function offerFixes(status, look) {
  latest = status;
  onFix((fix) => withButtons(fix, status, look));
}

/**
 * withButtons replaces the commands in a fix by their buttons. Viewers still read the commands.
 * @param {string} fix
 * @param {Status} status
 * @param {Look} look
 * @returns {(string | HTMLElement)[]}
 */
function withButtons(fix, status, look) {
  for (const [pattern, make] of controls) {
    const found = pattern.exec(fix);
    const control = found && make(status, look, ...found.slice(1));
    if (found && control) {
      control.classList.add('operator');
      return [...withButtons(fix.slice(0, found.index), status, look), control, el('span', { class: 'for-viewers' }, found[0]),
        ...withButtons(fix.slice(found.index + found[0].length), status, look)];
    }
  }
  return fix ? [fix] : [];
}
