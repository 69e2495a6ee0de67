// The pair's users. A token is shown once, when its user is added: the hosts keep only its hash.
import { $, el } from './dom.js';
import { madeWithHost, pending, resetAccount } from './account.js';
import { ask } from './api.js';
import { field, form, tell } from './dialog.js';
import { drawPolled, hint, table } from './parts.js';
import { polled } from './polled.js';
import { capital, dayOf } from './words.js';

const every = 5000; // ms between requests

/**
 * @param {Status} status
 * @param {Look} look
 */
export function showUsers({ user: me }, look) {
  drawPolled($('#users'), polled('listUsers', {}, every), (/** @type {API.User[] | null} */ users) => [
    el('div', { class: 'title' }, el('h2', {}, 'Users'),
      el('button', { class: 'quiet', onclick: () => askPolicy(look) }, 'Second factor'), el('button', { class: 'main', onclick: () => add(look) }, 'Add user')),
    users?.length ? table(['Name', 'Role', 'Added', 'Logs in by', '', ''], users.map((u) => [
      el('b', {}, u.name), capital(u.role), u.added && dayOf(u.added), logsInBy(u),
      !u.made_with && el('button', { class: 'quiet', 'aria-label': `Set password of ${u.name}`, onclick: () => resetAccount(u, look) }, 'Set password'),
      el('button', { class: 'quiet danger', 'aria-label': `Remove ${u.name}`, onclick: () => remove(u.name, u.name === me?.name, look) }, 'Remove'),
    ])) : hint("There are no users. Everybody logs in with the host's password, and the audit log can't tell them apart."),
  ], me?.name);
}

/**
 * askPolicy offers to require a second factor for the web UI.
 * @param {Look} look
 */
function askPolicy(look) {
  const title = 'Second factor';
  ask('getLoginPolicy').then((policy) => form({
    title,
    text: [
      "If it is required, neither a token nor the host's password opens the web UI, and sessions that were opened without a code end at once.",
      pending(policy.pending),
    ],
    fields: [el('label', { class: 'tick' }, el('input', { type: 'checkbox', name: 'required', checked: policy.require_totp }), 'Require it for the web UI')],
    yes: 'Save',
    act: async ({ required }) => {
      const answer = await ask('setLoginPolicy', {}, { require_totp: Boolean(required) });
      await look();
      return pending(answer.pending);
    },
  }), (failure) => tell(title, failure.message));
}

/** @param {API.User} u */
function logsInBy(u) {
  if (u.made_with) {
    return u.made_with === madeWithHost ? "duet login with the host's password" : `duet login of ${u.made_with}`;
  }
  return u.has_password ? `Token, or password${u.has_totp ? ' and code' : ''}` : 'Token';
}

/** @param {Look} look */
function add(look) {
  form({
    title: 'Add user',
    fields: [
      field('Name', 'name', { required: true, autocomplete: 'off', autocapitalize: 'off', autofocus: true }, 'Lower-case letters, digits, hyphens, dots and underscores'),
      el('label', {}, 'Role', el('select', { name: 'role' },
        el('option', { value: 'viewer' }, 'Viewer: read-only, also for Prometheus'), el('option', { value: 'operator' }, 'Operator: may do everything'))),
    ],
    yes: 'Add user',
    act: async ({ name, role }) => {
      const user = await ask('addUser', {}, { name: name.trim().toLowerCase(), role });
      look();
      return [
        `This is the token of ${user.name}, for the web UI and the API. Copy it now: it is shown only once.`,
        el('input', { class: 'token', readonly: true, value: user.token, 'aria-label': 'Token', onfocus: (/** @type {any} */ e) => e.target.select() }),
        pending(user.pending),
      ];
    },
  });
}

/**
 * @param {string} name
 * @param {boolean} self
 * @param {Look} look
 */
function remove(name, self, look) {
  form({
    title: `Remove user ${name}?`,
    text: ["The user's token and sessions end at once.", self && 'That is you: you will be logged out.'],
    yes: 'Remove user',
    danger: true,
    act: async () => {
      const answer = await ask('removeUser', { name });
      await look();
      return pending(answer.pending);
    },
  });
}
