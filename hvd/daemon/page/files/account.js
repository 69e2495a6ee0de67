// A user's own password and second factor, and the logins that were made with a password.
import { el } from './dom.js';
import { ask } from './api.js';
import { field, form, open, tell } from './dialog.js';
import { sentence } from './words.js';

/** madeWithHost marks a login that was made with the host's password or token. */
export const madeWithHost = '(host)';

/** @param {string | undefined} why */
export const pending = (why) => why && sentence(`The other host gets this change later: ${why}`);

/** @type {(label: string, name: string) => HTMLElement} */
const codeField = (label, name) => field(label, name, { required: true, inputmode: 'numeric', autocomplete: 'one-time-code' });

/** @param {boolean} required */
const newPassword = (required) => [
  field('New password', 'new_password', { type: 'password', autocomplete: 'new-password', required }, 'At least 8 characters'),
  field('Repeat it', 'again', { type: 'password', autocomplete: 'new-password', required }),
];

/**
 * changeOf checks that the password was typed twice.
 * @param {API.AccountChange & { again?: string }} fields
 */
function changeOf({ again, ...change }) {
  if (again !== change.new_password) {
    throw new Error('The two passwords differ.');
  }
  return change;
}

/**
 * @param {string[]} logins
 * @param {'endLogin' | 'removeUser'} operation
 */
function offerToEnd(logins, operation) {
  const left = new Set(logins);
  if (left.size === 0) {
    return;
  }
  form({
    title: 'End the earlier logins?',
    text: `These were made by duet login before this change, and still work: ${logins.join(', ')}.`,
    yes: 'End logins',
    no: 'Keep them',
    danger: true,
    act: async () => {
      let why;
      for (const name of left) {
        why = (await ask(operation, { name })).pending;
        left.delete(name);
      }
      return pending(why);
    },
  });
}

/** offerToEndHostLogins follows a change of the host's password or token. */
export async function offerToEndHostLogins() {
  const users = await ask('listUsers').catch(() => tell('Earlier logins still work', 'See Settings > Users.'));
  offerToEnd((users ?? []).filter((u) => u.made_with === madeWithHost).map((u) => u.name), 'removeUser');
}

/**
 * showAccount offers what users may change about themselves.
 * @param {API.User} me
 * @param {Look} look
 */
export function showAccount(me, look) {
  /** @type {(title: string, fields: import('./dom.js').Child[], fixed?: API.AccountChange) => void} */
  const change = (title, fields, fixed) => {
    menu.close();
    form({
      title,
      fields: [
        me.has_password && field('Current password', 'password', { type: 'password', autocomplete: 'current-password', required: true }),
        me.has_totp && codeField('Current code', 'code'), ...fields,
      ],
      yes: 'Save',
      act: async (values) => {
        const answer = await ask('changeAccount', {}, { ...changeOf(values), ...fixed });
        await look();
        offerToEnd(answer.logins ?? [], 'endLogin');
        return pending(answer.pending);
      },
    });
  };
  const add = () => ask('newTOTPKey').then((key) => change('Add second factor', [
    el('p', {}, 'Scan this with an authenticator app, or type in the key. Your token keeps working without a code.'),
    el('img', { class: 'qr', src: key.qr, alt: 'QR code of the key' }), el('code', {}, key.secret), codeField('Code from the app', 'new_code'),
  ], { new_totp: key.secret }), (failure) => tell('Add second factor', failure.message));
  const remove = () => change('Remove second factor', [], { remove_totp: true });
  const menu = open(`Account of ${me.made_with ?? me.name}`, el('div', { class: 'stack' },
    el('button', { onclick: () => change('Set password', newPassword(true)) }, 'Set password'),
    me.has_password && el('button', { onclick: me.has_totp ? remove : add }, `${me.has_totp ? 'Remove' : 'Add'} second factor`),
    el('button', { class: 'quiet', onclick: () => menu.close() }, 'Close')));
}

/**
 * resetAccount is an operator's cure for a lost password or second factor.
 * @param {API.User} user
 * @param {Look} look
 */
export function resetAccount({ name, has_totp: hasTOTP }, look) {
  form({
    title: `Password of ${name}`,
    fields: [...newPassword(!hasTOTP), hasTOTP && el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'remove_totp' }), 'Remove the second factor')],
    yes: 'Save',
    act: async (values) => {
      const answer = await ask('resetAccount', { name }, { ...changeOf(values), remove_totp: Boolean(values.remove_totp) });
      await look();
      offerToEnd(answer.logins ?? [], 'removeUser');
      return pending(answer.pending);
    },
  });
}
