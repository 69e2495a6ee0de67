// The login to an ESXi host. The password is asked for together with the confirmation of its fingerprint.
import { ask, Failure } from './api.js';
import { certain, field, form } from './dialog.js';

/** @param {string} [url] */
export const onESXi = (url = '') => /^https:\/\/[^/]+\/folder\/[^?]+\.vmx(\?|$)/i.test(url);

/**
 * logInToESXi shows the form, which passes on what the host finds with that login.
 * @param {string} url
 * @param {API.ImportOptions} options
 * @param {AbortSignal} left says that nobody wants the form any more
 * @param {(from: API.ESXiSource, found: Found) => Promise<void>} next
 */
export async function logInToESXi(url, options, left, next) {
  const fingerprint = await ask('inspectESXi', {}, { url }).then(() => '', (failure) => {
    if (failure instanceof Failure && failure.hostKey) {
      return failure.hostKey;
    }
    throw failure;
  });
  left.throwIfAborted();
  form({
    title: 'Log in to ESXi',
    text: ['Its certificate has this SHA-256 fingerprint:', fingerprint.replaceAll(':', ' ')],
    fields: [
      certain('The console of ESXi shows the same, under View Support Information'),
      field('User', 'user', { value: 'root', required: true, autocomplete: 'off', autocapitalize: 'off' }),
      field('Password', 'password', { type: 'password', required: true, autocomplete: 'new-password' }, 'It is not stored.'),
    ],
    yes: 'Log in',
    act: async ({ user, password }, _, closed) => {
      const from = { url, user, password, fingerprint };
      const found = /** @type {Found} */ (await ask('planESXi', {}, { from, options }));
      closed.throwIfAborted();
      await next(from, found);
    },
  });
}
