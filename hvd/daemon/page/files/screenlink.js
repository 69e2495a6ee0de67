// The connection to a virtual machine's screen, which comes back by itself: noVNC draws the picture and sends the pointer, over
// a WebSocket to hvd/screen. For a VM on the other host, this host passes it on.
import { Failure, ask, connect } from './api.js';

/**
 * Viewer is what is used of noVNC's class RFB.
 * @typedef {EventTarget & { scaleViewport: boolean, clipViewport: boolean, dragViewport: boolean, focusOnClick: boolean,
 *   background: string, disconnect(): void }} Viewer
 */

/**
 * NoVNC is what is used of noVNC.
 * @typedef {object} NoVNC
 * @property {new (target: Element, socket: WebSocket) => Viewer} RFB
 * @property {new (target: Element) => { onkeyevent(keysym: number, code: string, down: boolean): void, grab(): void, ungrab(): void }} Keyboard
 * @property {Record<string, number>} scanCodes by KeyboardEvent.code
 */

const [soon, late] = [250, 2000]; // ms between tries: at first, and at most

/**
 * loadNoVNC fetches it, when the first screen is opened.
 * @returns {Promise<NoVNC>}
 */
export async function loadNoVNC() {
  const [RFB, Keyboard, scanCodes] = await Promise.all(['rfb', 'input/keyboard', 'input/xtscancodes']
    .map(async (name) => (await import(`./novnc/core/${name}.js`)).default));
  return { RFB, Keyboard, scanCodes };
}

/** Link shows a screen in an element, until it is closed. */
export class Link {
  /** @type {WebSocket | null} */
  #socket = null;
  /** @type {Viewer | null} */
  #viewer = null;
  /** @type {HTMLCanvasElement | null} the last picture, while there is no connection */
  #still = null;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #pause = soon;
  #fit = true;
  up = false;

  /**
   * @param {NoVNC} novnc
   * @param {string} name of the VM
   * @param {HTMLElement} stage where the picture goes
   * @param {(why: string) => void} changed is called when up may have changed, with the host's reason if it gave one
   */
  constructor(novnc, name, stage, changed) {
    this.novnc = novnc;
    this.name = name;
    this.stage = stage;
    this.changed = changed;
    this.#connect();
  }

  #connect() {
    const socket = connect('openScreen', { name: this.name });
    this.#socket = socket;
    socket.onopen = () => this.#view(socket);
    socket.onclose = async () => { // refused; once it is open, noVNC puts its own handler here
      const failure = await ask('openScreen', { name: this.name }, undefined, late).catch((e) => e);
      if (this.#socket === socket) {
        this.again(failure instanceof Failure && failure.status !== 426 ? failure.message : '');
      }
    };
  }

  /** @param {WebSocket} socket */
  #view(socket) {
    const viewer = new this.novnc.RFB(this.stage, socket);
    const canvas = /** @type {HTMLCanvasElement} */ (this.stage.querySelector('div > canvas:not(.still)'));
    let why = '';
    this.#viewer = viewer;
    viewer.focusOnClick = false; // the stage has the keyboard, as it outlasts a connection
    viewer.background = 'none';
    this.fit(this.#fit);
    viewer.addEventListener('connect', () => {
      this.#still?.remove();
      this.#still = canvas;
      this.#pause = soon;
      this.up = true;
      this.changed('');
    });
    viewer.addEventListener('securityfailure', (e) => { why = /** @type {CustomEvent} */ (e).detail.reason ?? ''; });
    viewer.addEventListener('disconnect', () => {
      if (this.#viewer === viewer) {
        this.#viewer = null;
        this.again(why);
      }
    });
  }

  /**
   * again gives the connection up, and makes another one in a moment.
   * @param {string} why
   */
  again(why) {
    this.close();
    if (this.#still) {
      this.#still.className = 'still';
      this.stage.append(this.#still);
    }
    this.#timer = setTimeout(() => this.#connect(), this.#pause);
    this.#pause = Math.min(late, this.#pause * 1.25);
    this.changed(why);
  }

  close() {
    const [viewer, socket] = [this.#viewer, this.#socket];
    this.#viewer = this.#socket = null;
    this.up = false;
    clearTimeout(this.#timer);
    viewer?.disconnect();
    socket?.close();
  }

  /**
   * fit makes the picture as large as the stage, or shows it pixel by pixel, to be dragged about.
   * @param {boolean} on
   */
  fit(on) {
    this.#fit = on;
    if (this.#viewer) {
      this.#viewer.scaleViewport = on;
      this.#viewer.clipViewport = this.#viewer.dragViewport = !on;
    }
  }

  /**
   * key presses or releases a key, while the link is up. It is QEMU's Extended Key Event, written here since noVNC would leave the
   * key's place out until the first picture has come, and the guest would take the first keys for those of a US keyboard.
   * @param {number} keysym what it means, or 0
   * @param {string} code where it lies, as KeyboardEvent.code; if that isn't known the host finds it on a US keyboard
   * @param {boolean} down
   */
  key(keysym, code, down) {
    const scanCode = this.novnc.scanCodes[code] ?? 0;
    const message = new DataView(new ArrayBuffer(12));
    message.setUint8(0, 255);
    message.setUint16(2, Number(down));
    message.setUint32(4, keysym);
    message.setUint32(8, scanCode >> 8 === 0xe0 ? scanCode & 0xff | 0x80 : scanCode);
    if (this.#socket?.readyState === WebSocket.OPEN) {
      this.#socket.send(message);
    }
  }
}
