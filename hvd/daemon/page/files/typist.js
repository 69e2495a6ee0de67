// Types at a virtual machine's screen: keys and texts in the order in which they came, texts at a pace that a boot loader can
// follow, and keys that come while there is no connection once there is one again.

/** @typedef {[keysym: number, code: string, down: boolean]} Stroke */

const pace = 20; // ms between the characters of a text
const keep = 15_000; // ms for which keys wait for a connection: later their user no longer expects them
const most = 10_000; // characters that may wait

/** keysyms are those of X11 for the keys that are no characters, by KeyboardEvent.code. */
export const keysyms = {
  Backspace: 0xff08, Tab: 0xff09, Enter: 0xff0d, Escape: 0xff1b, Delete: 0xffff, ControlLeft: 0xffe3, AltLeft: 0xffe9,
  ArrowLeft: 0xff51, ArrowUp: 0xff52, ArrowRight: 0xff53, ArrowDown: 0xff54,
};

export class Typist {
  /** @type {{ strokes: Stroke[], paced: boolean, at: number }[]} */
  #queue = [];
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  /** @type {Set<number>} keysyms that are held down for the next key */
  latched = new Set();

  /**
   * @param {() => { up: boolean, key(...stroke: Stroke): void } | undefined} link
   * @param {() => void} changed is called when left or latched may have changed
   */
  constructor(link, changed) {
    this.link = link;
    this.changed = changed;
  }

  /** left is how many characters of texts are still to be typed. */
  get left() {
    return this.#queue.filter((x) => x.paced).length;
  }

  /**
   * key passes on what a real keyboard does.
   * @param {Stroke} stroke
   */
  key(...stroke) {
    if (this.latched.size > 0 && stroke[2]) {
      this.#chord([stroke[0]], false);
    } else {
      this.#queue.push({ strokes: [stroke], paced: false, at: Date.now() });
    }
    this.#flush();
  }

  /**
   * press presses keys together, and releases them.
   * @param {...number} keys keysyms
   */
  press(...keys) {
    this.#chord(keys, false);
    this.#flush();
  }

  /**
   * text types all of a text, or none of it. It returns why not, or nothing.
   * @param {string} text
   */
  text(text) {
    const characters = [...text.replace(/\r\n?/g, '\n')];
    const foreign = characters.find((c) => !/[ -~\n\t]/.test(c));
    if (foreign) {
      return `Nothing was typed: a US keyboard has no key for “${foreign}”.`;
    }
    if (characters.length + this.left > most) {
      return `Nothing was typed: the text has more than ${most.toLocaleString('en')} characters.`;
    }
    for (const c of characters) {
      this.#chord([{ '\n': keysyms.Enter, '\t': keysyms.Tab }[c] ?? c.charCodeAt(0)], characters.length > 1);
    }
    this.#flush();
    return '';
  }

  /** stop forgets the rest of the texts, and what was typed behind them. It returns how many characters that were. */
  stop() {
    const { left } = this;
    if (left > 0) { // keys that are down must still come up
      this.#queue = this.#queue.filter((x) => x.strokes.every(([, , down]) => !down));
      this.changed();
    }
    return left;
  }

  /** resume types what has waited for a connection: all of it or nothing, since half a command can be another one. */
  resume() {
    if (this.#queue.length > 0 && Date.now() - this.#queue[0].at > keep) {
      this.#queue = [];
    }
    this.#flush();
  }

  /**
   * @param {number[]} keys
   * @param {boolean} paced
   */
  #chord(keys, paced) {
    const all = [...new Set([...this.latched, ...keys])];
    const strokes = (/** @type {boolean} */ down) => all.map((keysym) => /** @type {Stroke} */ ([keysym, '', down]));
    this.latched.clear();
    this.#queue.push({ strokes: [...strokes(true), ...strokes(false).reverse()], paced, at: Date.now() });
  }

  #flush() {
    const link = this.link();
    while (link?.up && this.#timer === undefined && this.#queue.length > 0) {
      const [{ strokes, paced }] = this.#queue.splice(0, 1);
      strokes.forEach((stroke) => link.key(...stroke));
      if (paced) {
        this.#timer = setTimeout(() => {
          this.#timer = undefined;
          this.#flush();
        }, pace);
      }
    }
    this.changed();
  }
}
