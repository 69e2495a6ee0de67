// Makes and changes elements. Text stays text: nothing that a host or a guest says can become HTML.

/** @typedef {Node | string | null | undefined | false} Child */

/**
 * el makes an element. Properties that begin with "on" are listeners, others attributes; true sets one without a value, and
 * false, null and undefined leave it out. Children are elements and texts; what is empty is left out.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Record<string, unknown>} [properties]
 * @param {...Child} children
 * @returns {HTMLElementTagNameMap[T]}
 */
export function el(tag, properties = {}, ...children) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (typeof value === 'function') {
      e.addEventListener(name.slice(2), /** @type {EventListener} */ (value));
    } else if (value === true) {
      e.setAttribute(name, '');
    } else if (value !== false && value != null) {
      e.setAttribute(name, String(value));
    }
  }
  e.append(.../** @type {(Node | string)[]} */ (children.filter(Boolean)));
  return e;
}

/**
 * $ finds an element of the page, which must be there.
 * @param {string} selector
 * @param {ParentNode} [within]
 * @returns {any} of the kind that its tag says
 */
export const $ = (selector, within = document) => within.querySelector(selector);

/**
 * say sets an element's text if it is another: what doesn't change isn't read out again, and keeps its selection.
 * @param {Element} element
 * @param {string} text
 */
export function say(element, text) {
  if (element.textContent !== text) {
    element.textContent = text;
  }
}

/** @type {WeakMap<Element, string>} what elements were made of */
const drawn = new WeakMap();

/**
 * draw renders content into an element when what it is made of has changed: so selections
 * and open details stay.
 * @param {Element} element
 * @param {unknown} facts anything that JSON can hold
 * @param {() => Child | Child[]} make
 */
export function draw(element, facts, make) {
  const key = JSON.stringify(facts);
  if (drawn.get(element) !== key) {
    drawn.set(element, key);
    keepFocus(element, () => element.replaceChildren(.../** @type {(Node | string)[]} */ ([make()].flat().filter(Boolean))));
  }
}

/**
 * keepFocus makes a change within an element. A control that had the focus gets it back, or else
 * the one that has replaced it, or else the view's heading.
 * @param {Element} element
 * @param {() => void} change
 */
export function keepFocus(element, change) {
  const had = document.activeElement;
  if (!(had instanceof HTMLElement) || !element.contains(had)) {
    change();
    return;
  }
  const name = (/** @type {HTMLElement} */ e) => e.dataset.key ?? e.ariaLabel ?? e.textContent;
  const twins = () => [.../** @type {NodeListOf<HTMLElement>} */ (element.querySelectorAll(had.tagName))].filter((e) => name(e) === name(had));
  const nth = twins().indexOf(had);
  change();
  (had.isConnected ? had : twins()[nth] ?? $('#heading')).focus({ preventScroll: true });
}
