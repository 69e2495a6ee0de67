// @ts-nocheck
// A host's clock, logs and backup.
import { $, draw, el } from './dom.js';
import { pathOf, request } from './api.js';
import { certain, field, form, open } from './dialog.js';
import { polled } from './polled.js';
import { stamp } from './words.js';

const every = 15_000; // ms between questions
const few = 300; // lines of the logs that are shown at first
const many = 2000; // and that are kept while the dialog is open

export function showCare({ name }) {
  const { data, error } = polled('getClock', {}, every);
  const clock = data ?? { line: error?.message };
  $('#care').hidden = !clock.line || error?.status === 404; // a host without these programs
  const wasOpen = $('#clock details')?.open;
  draw($('#clock'), clock, () => [
    el('p', { class: clock.good ? '' : 'trouble' }, `Clock: ${clock.line}`),
    clock.servers?.length > 0 && el('details', { open: wasOpen }, el('summary', {}, 'Time servers'),
      el('ul', { class: 'rows' }, ...clock.servers.map((s) => el('li', {}, el('b', {}, s.name), said(s))))),
  ]);
  draw($('#keep'), name, () => [
    el('button', { onclick: () => openLogs(name) }, 'Show logs'),
    el('button', { class: 'operator', onclick: () => backUp(name) }, 'Download backup'),
    el('button', { class: 'operator', onclick: () => restore(name) }, 'Restore backup'),
  ]);
}

// said is what a time server says of the host's clock.
function said(server) {
  if (server.error) {
    return server.error;
  }
  return `${server.offset_ms.toFixed(1)} ms ahead, ${server.delay_ms.toFixed(1)} ms away${server.used ? '' : '; left out: it differs from the others'}`;
}

// openLogs shows what the host's programs and its kernel print, as they do.
async function openLogs(name) {
  const text = el('pre', { class: 'terminal', tabindex: '0', 'aria-label': `Logs of host ${name}` });
  const error = el('p', { class: 'error', role: 'alert' });
  const end = new AbortController();
  const d = open(`Logs of host ${name}`, text, error, el('div', { class: 'buttons' },
    el('a', { href: pathOf('getLogs'), download: `${name}-logs.json` }, 'Download all'),
    el('button', { class: 'main', onclick: () => d.close() }, 'Close')));
  d.classList.add('wide');
  d.addEventListener('close', () => end.abort());
  try {
    const answer = await request('getLogs', { last: few, follow: 1 }, undefined, end.signal);
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = '';
    for (;;) {
      const { value, done } = await reader.read();
      if (done) {
        break;
      }
      const lines = (rest + value).split('\n');
      rest = lines.pop();
      const atEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 8;
      text.append(...lines.map((l) => JSON.parse(l)).map((l) => el('div', {}, `${stamp(l.at)}  ${l.program.padEnd(8)}  ${l.text}`)));
      while (text.childElementCount > many) {
        text.firstChild.remove();
      }
      if (atEnd) {
        text.scrollTop = text.scrollHeight;
      }
    }
    error.textContent = 'The logs have ended. Open them again to continue.';
  } catch (failure) {
    error.textContent = failure.status ? failure.message : 'The connection broke off. Open the logs again to continue.';
  }
}

function backUp(name) {
  form({
    title: `Back up host ${name}`,
    text: ['The file has the host\'s name, keys, partner, volume and passwords, and nothing of the virtual machines. Restore it on a new server to replace this host.',
      'Store it away from the host, and the passphrase elsewhere: the file can\'t be read without it.'],
    fields: [
      field('Passphrase', 'passphrase', { type: 'password', required: true, minlength: 12, autocomplete: 'new-password' }, 'At least 12 characters, such as several unrelated words'),
      field('Repeat it', 'again', { type: 'password', required: true, autocomplete: 'new-password' }),
    ],
    yes: 'Download',
    act: async ({ passphrase, again }) => {
      if (passphrase !== again) {
        throw new Error('These are two different passphrases.');
      }
      const answer = await request('getSealedBackup', {}, { passphrase });
      const file = URL.createObjectURL(await answer.blob());
      el('a', { href: file, download: `${name}.backup` }).click();
      setTimeout(() => URL.revokeObjectURL(file), every); // the browser reads it after the click
      return `${name}.backup is with your browser's downloads.`;
    },
  });
}

function restore(name) {
  form({
    title: 'Restore backup',
    text: [`Host ${name} restarts, and is then the host that the backup is of, with the password of that time.`],
    fields: [field('Backup', 'backup', { type: 'file', required: true }), field('Its passphrase', 'passphrase', { type: 'password', required: true, autocomplete: 'off' }),
      certain('The old host is off, and is never started again.')],
    yes: 'Restore',
    danger: true,
    act: async (fields) => {
      const body = new FormData();
      Object.entries(fields).forEach(([key, value]) => body.append(key, value));
      const old = await (await request('restoreSealedBackup', {}, body)).json();
      return `This host restarts, and is then host ${old.host}, as it was on ${stamp(old.at)}.${old.waits ? ` The restart waits while ${old.waits}.` : ''}`;
    },
  });
}
