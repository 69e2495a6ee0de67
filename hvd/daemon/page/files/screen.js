// The screen of a virtual machine: its picture, and what a keyboard has for those who have none. screenlink.js has the
// connection, typist.js what is typed.
import { el, say } from './dom.js';
import { open } from './dialog.js';
import { Link, loadNoVNC } from './screenlink.js';
import { Typist, keysyms } from './typist.js';

/** @type {((line: string, links: Node[]) => void) | undefined} of the screen that is open */
let onSilence;

/**
 * hostIsSilent tells an open screen what the page behind it says: a host that dies closes no connection.
 * @param {string} line
 * @param {Node[]} links to the other host's web UI
 */
export function hostIsSilent(line, links) {
  onSilence?.(line, links.map((link) => link.cloneNode(true)));
}

/** @param {string} name */
export async function openScreen(name) {
  /** @type {Link | undefined} */
  let link;
  const typist = new Typist(() => link, () => {
    stop.hidden = typist.left === 0;
    latches.forEach((b) => b.setAttribute('aria-pressed', String(typist.latched.has(Number(b.value)))));
  });
  const stage = el('div', { class: 'stage', tabindex: 0, role: 'application', 'aria-label': `Screen of ${name}`, 'data-state': 'connecting' });
  const state = el('p', { class: 'hint', role: 'status' }, 'Connecting …');
  const error = el('p', { class: 'error', role: 'alert' });
  const elsewhere = el('p', { class: 'error', role: 'alert' });
  const stop = button('Stop typing', () => typist.stop(), { hidden: true });
  const latches = [latch('Ctrl', keysyms.ControlLeft, typist), latch('Alt', keysyms.AltLeft, typist)];
  const leave = el('button', { type: 'button', class: 'quiet', onclick: () => d.close() }, 'Close');
  const zoom = toggle('Actual size', (on) => link?.fit(!on));
  const full = button('Full screen', () => fullScreen(frame, stage), { hidden: !document.fullscreenEnabled });
  const frame = el('div', { class: 'screen' }, stage,
    el('div', { class: 'keys' }, textField(typist, error), stop, ...latches, ...keyButtons(typist), zoom, full), error, elsewhere,
    el('div', { class: 'buttons' }, state, leave));
  const d = open(`Screen of ${name}`, frame);
  d.classList.add('wide', 'widest');
  d.addEventListener('close', () => {
    onSilence = undefined;
    link?.close();
  });

  const novnc = await loadNoVNC().catch(() => say(state, 'The viewer can\'t be loaded from this host. Load the page again.'));
  if (!novnc || !d.open) {
    return;
  }
  takeKeyboard(stage, new novnc.Keyboard(stage), typist, leave);
  link = new Link(novnc, name, stage, (why) => {
    const was = stage.dataset.state;
    stage.dataset.state = link?.up ? 'connected' : 'connecting';
    say(state, link?.up ? 'Ctrl+] leaves the screen.' : `Connecting again … ${why}`);
    if (link?.up) {
      elsewhere.replaceChildren();
      typist.resume();
    } else if (was === 'connected' && typist.stop() > 0) { // nobody knows how much of it has arrived
      say(error, 'The connection broke while the text was typed. The rest of it was left out.');
    }
  });
  onSilence = (line, links) => {
    if (!elsewhere.hasChildNodes()) {
      elsewhere.append(`${line} `, ...links);
      link?.again('');
    }
  };
}

/**
 * takeKeyboard has all keys go to the guest while the stage has the focus, but for the one that leaves it.
 * @param {HTMLElement} stage
 * @param {InstanceType<import('./screenlink.js').NoVNC['Keyboard']>} keyboard
 * @param {Typist} typist
 * @param {HTMLElement} next gets the focus then
 */
function takeKeyboard(stage, keyboard, typist, next) {
  keyboard.onkeyevent = (keysym, code, down) => typist.key(keysym ?? 0, code, down);
  stage.addEventListener('keydown', (e) => {
    if (e.ctrlKey && !e.altKey && e.key === ']') {
      e.preventDefault();
      e.stopImmediatePropagation();
      next.focus();
    }
  });
  stage.addEventListener('focus', () => keyboard.grab());
  stage.addEventListener('blur', () => keyboard.ungrab()); // which lets go of all keys
  stage.addEventListener('pointerdown', (e) => {
    if (e.pointerType !== 'touch') { // a phone would put its keyboard away
      stage.focus();
    }
  });
  keyboard.grab();
  stage.focus();
}

/**
 * textField makes the field whose text is typed at once: it brings up a phone's keyboard, and takes what is pasted. A phone writes
 * a word anew while it is composed, so the guest gets the difference. Then the field is emptied, as it may have been a password.
 * @param {Typist} typist
 * @param {HTMLElement} error
 */
function textField(typist, error) {
  const field = el('textarea', {
    rows: 1, 'aria-label': 'Text to type', placeholder: 'Type or paste here', autocapitalize: 'off', autocomplete: 'off', autocorrect: 'off', spellcheck: 'false',
  });
  let typed = '';
  const follow = (/** @type {boolean} */ composing) => {
    for (; !field.value.startsWith(typed); typed = typed.slice(0, -1)) {
      typist.press(keysyms.Backspace);
    }
    const refusal = typist.text(field.value.slice(typed.length));
    if (field.value !== typed) {
      say(error, refusal);
    }
    typed = field.value;
    if (!composing || refusal) {
      typed = field.value = '';
    }
  };
  field.addEventListener('input', (e) => follow(/** @type {InputEvent} */ (e).isComposing));
  field.addEventListener('compositionend', () => follow(false));
  field.addEventListener('keydown', (e) => {
    if (e.key === 'Backspace' && field.value === '') {
      typist.press(keysyms.Backspace);
    }
  });
  return field;
}

/** @param {Typist} typist */
function keyButtons(typist) {
  const k = keysyms;
  /** @type {[string, string, number[]][]} */
  const keys = [
    ['Esc', 'Esc', [k.Escape]], ['Tab', 'Tab', [k.Tab]], ['Enter', 'Enter', [k.Enter]],
    ['←', 'Left', [k.ArrowLeft]], ['↑', 'Up', [k.ArrowUp]], ['↓', 'Down', [k.ArrowDown]], ['→', 'Right', [k.ArrowRight]],
    ['Ctrl-Alt-Del', 'Ctrl-Alt-Del', [k.ControlLeft, k.AltLeft, k.Delete]],
  ];
  return keys.map(([text, label, chord]) => button(text, () => typist.press(...chord), { 'aria-label': label }));
}

/**
 * button makes one that leaves the focus where it is, so that typing goes on and a phone keeps its keyboard.
 * @param {string} text
 * @param {() => unknown} onclick
 * @param {Record<string, unknown>} [properties]
 */
function button(text, onclick, properties = {}) {
  return el('button', { type: 'button', onclick, onmousedown: (/** @type {Event} */ e) => e.preventDefault(), ...properties }, text);
}

/**
 * toggle makes a button that stays pressed until it is pressed again.
 * @param {string} text
 * @param {(on: boolean) => void} set
 */
function toggle(text, set) {
  const b = button(text, () => {
    const on = b.getAttribute('aria-pressed') !== 'true';
    b.setAttribute('aria-pressed', String(on));
    set(on);
  }, { 'aria-pressed': 'false' });
  return b;
}

/**
 * latch makes the button of a key that is held down for the next one.
 * @param {string} text
 * @param {number} keysym
 * @param {Typist} typist
 */
function latch(text, keysym, typist) {
  const b = toggle(text, (on) => typist.latched[on ? 'add' : 'delete'](keysym));
  b.value = String(keysym);
  return b;
}

/**
 * fullScreen gives the frame the whole display, or takes it back.
 * @param {HTMLElement} frame
 * @param {HTMLElement} stage
 */
async function fullScreen(frame, stage) {
  if (document.fullscreenElement) {
    await document.exitFullscreen();
    return;
  }
  await frame.requestFullscreen();
  stage.focus();
  // Only Chromium has this. Without it the browser keeps Escape and its shortcuts.
  await /** @type {{ keyboard?: { lock(): Promise<void> } }} */ (navigator).keyboard?.lock().catch(() => {});
}
