// @ts-nocheck
// The serial console of a virtual machine: its screen, and a keyboard. What goes over the WebSocket are the frames of
// hvd/api/console, cut anywhere; for a VM on the other host, this host passes them on.
import { el } from './dom.js';
import { connect } from './api.js';
import { open } from './dialog.js';
import { Terminal, typed } from './terminal.js';

const [resume, input, , output, taken] = [1, 2, 3, 4, 5]; // the kinds of frames
const most = 1024; // bytes of input in a frame
const waiting = 4096; // bytes of input that the guest hasn't taken, at most

export function openConsole(name) {
  const screen = el('pre', { class: 'terminal', tabindex: 0, 'aria-label': `Console of ${name}`, role: 'textbox', 'aria-multiline': 'true' });
  const line = el('input', { 'aria-label': 'A line to type', placeholder: 'Type here, or into the screen', autocapitalize: 'off', autocomplete: 'off', spellcheck: 'false' });
  const state = el('p', { class: 'hint', role: 'status' }, 'Connecting …');
  const leave = el('button', { type: 'button', class: 'quiet', onclick: () => d.close() }, 'Close');
  const form = el('form', { class: 'line', onsubmit: (e) => { e.preventDefault(); send(`${line.value}\r`); line.value = ''; line.focus(); } }, line, el('button', {}, 'Enter'));
  const d = open(`Console of ${name}`, screen, form, el('div', { class: 'buttons' }, state, leave));
  d.classList.add('wide');

  const socket = connect('openConsole', { name });
  socket.binaryType = 'arraybuffer';
  const terminal = new Terminal((text) => send(text));
  const decoder = new TextDecoder();
  let queue = new Uint8Array();
  let underWay = 0;
  let rest = new Uint8Array();
  let drawing = false;

  // send has text typed, as much at a time as the guest takes.
  function send(text) {
    queue = joined(queue, new TextEncoder().encode(text));
    flush();
  }

  function flush() {
    while (socket.readyState === WebSocket.OPEN && queue.length > 0 && underWay < waiting) {
      const part = queue.slice(0, Math.min(most, waiting - underWay));
      queue = queue.slice(part.length);
      underWay += part.length;
      socket.send(frame(input, part));
    }
  }

  function draw() {
    drawing = false;
    const [before, under, after] = terminal.text();
    const low = screen.scrollHeight - screen.scrollTop - screen.clientHeight < 40;
    screen.replaceChildren(before, el('span', { class: 'cursor' }, under), after);
    if (low) {
      screen.scrollTop = screen.scrollHeight;
    }
  }

  socket.addEventListener('open', () => {
    socket.send(frame(resume, new Uint8Array(16))); // nothing was seen yet
    state.textContent = 'Ctrl+] leaves the screen.';
    screen.focus();
    flush();
  });
  socket.addEventListener('message', (e) => {
    rest = joined(rest, new Uint8Array(e.data));
    for (let n = size(rest); n > 0; n = size(rest)) {
      const body = rest.slice(3, n);
      if (rest[0] === output) {
        terminal.write(decoder.decode(body.slice(8), { stream: true }));
      } else if (rest[0] === taken) {
        underWay -= Number(new DataView(body.buffer).getBigUint64(8));
      }
      rest = rest.slice(n);
    }
    flush();
    if (!drawing) {
      drawing = true;
      requestAnimationFrame(draw);
    }
  });
  socket.addEventListener('close', () => {
    state.textContent = 'The console has ended: the virtual machine is off, still starting or has changed hosts, or its host doesn\'t answer. Open it again to continue.';
  });
  screen.addEventListener('keydown', (e) => {
    if (e.ctrlKey && e.key === ']') {
      e.preventDefault();
      leave.focus();
      return;
    }
    if (e.ctrlKey && e.key === 'c' && String(getSelection()) !== '') {
      return; // copies
    }
    const text = typed(e);
    if (text !== '') {
      e.preventDefault();
      send(text);
    }
  });
  screen.addEventListener('paste', (e) => send(e.clipboardData.getData('text').replace(/\r?\n/g, '\r')));
  d.addEventListener('cancel', (e) => {
    if (document.activeElement === screen) {
      e.preventDefault(); // Escape is the guest's
    }
  });
  d.addEventListener('close', () => socket.close());
}

function joined(a, b) {
  const all = new Uint8Array(a.length + b.length);
  all.set(a);
  all.set(b, a.length);
  return all;
}

const frame = (kind, body) => joined(new Uint8Array([kind, body.length >> 8, body.length & 255]), body);

// size is how long the first frame is, or 0 if it isn't complete.
function size(b) {
  const n = b.length < 3 ? 0 : 3 + (b[1] << 8 | b[2]);
  return n <= b.length ? n : 0;
}
