// One graph, drawn by uPlot. Its legend has the values at the cursor, which the arrow keys move
// too, and otherwise the latest ones.
import { el, say } from './dom.js';
import { dateOf, time, timeOfDay } from './words.js';

/** @typedef {typeof import('uplot')} UPlot */
/** @typedef {import('uplot')} Plot */

/**
 * @typedef {object} Spec
 * @property {string} title
 * @property {Record<string, string>} series labels, by the API's names
 * @property {(value: number) => string} format
 * @property {number} least the top of the scale, at least: noise shouldn't fill the graph
 * @property {boolean} [binary] the scale's steps are powers of two
 */

const height = 150; // px
const day = 86_400; // s
const shortest = 0.1; // of its span, that a graph shows
const font = '11px system-ui, sans-serif';
const powersOfTwo = Array.from({ length: 50 }, (_, n) => 2 ** n);

/** loadUPlot fetches it when the first VM is opened. */
export const loadUPlot = async (file = 'uPlot.esm.js') => (await import(`./uplot/${file}`)).default;

/**
 * colour is looked up at each drawing, since it differs between light and dark.
 * @param {string} name of a CSS variable
 */
const colour = (name) => () => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

export class Graph {
  /** @type {API.History | undefined} */
  #history;

  /**
   * @param {UPlot} UPlot
   * @param {HTMLElement} parent
   * @param {Spec} spec
   */
  constructor(UPlot, parent, spec) {
    this.spec = spec;
    this.when = el('small');
    this.values = Object.keys(spec.series).map(() => el('b'));
    this.frame = el('div', { class: 'plot', tabindex: 0, role: 'img', onkeydown: this.#step.bind(this), onblur: () => this.#point(-10) });
    parent.append(el('figure', { 'data-graph': spec.title }, el('figcaption', {}, el('h3', {}, spec.title), this.when), this.frame,
      el('ul', { class: 'legend' }, ...Object.values(spec.series).map((label, i) => el('li', {}, `${label} `, this.values[i])))));
    this.plot = new UPlot(this.#options(), [[]], this.frame);
    new ResizeObserver(() => this.frame.clientWidth > 0 && this.plot.setSize({ width: this.frame.clientWidth, height })).observe(this.frame);
    matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => this.plot.redraw(false, true));
  }

  /** @param {API.History | undefined} history */
  show(history) {
    if (history === this.#history) {
      return;
    }
    this.#history = history;
    const { title, series, format } = this.spec;
    const times = history?.times ?? [];
    const rows = Object.keys(series).map((name) => history?.series?.[name] ?? times.map(() => null));
    this.plot.setData([times, ...rows]);
    const peaks = Object.values(series).map((label, i) => `${label} up to ${format(Math.max(0, ...rows[i].map(Number)))}`);
    this.frame.ariaLabel = `${title}: ${peaks.join(', ')}`;
    this.#legend(this.plot);
  }

  /** @returns {import('uplot').Options} */
  #options() {
    const { series, format, least, binary } = this.spec;
    const axis = { font, stroke: colour('soft'), ticks: { show: false }, grid: { stroke: colour('line'), width: 1 } };
    return {
      width: 300,
      height,
      padding: [8, 16, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false }, sync: { key: 'vm' } },
      scales: {
        x: { range: (_, min, max) => this.#period(min, max) },
        y: { range: (_, __, max) => [0, Math.max(least, 1.1 * (max ?? 0))] },
      },
      axes: [
        {
          ...axis,
          size: 24,
          space: (_, __, min, max) => (max - min < day / 24 ? 42 : 60),
          values: (_, ticks, __, ___, step) => ticks.map((t) => (step < day ? timeOfDay : dateOf)(1000 * t)),
        },
        { ...axis, size: 68, space: 28, incrs: binary ? powersOfTwo : undefined, values: (_, ticks) => ticks.map(format) },
      ],
      series: [{}, ...Object.keys(series).map((_, i) => ({
        stroke: colour(`series-${i + 1}`),
        fill: i === 0 ? () => `${colour('series-1')()}22` : undefined,
        width: 1.5,
        points: { show: false, size: 4, fill: colour(`series-${i + 1}`), filter: isolated },
      }))],
      hooks: { draw: [(plot) => this.#mark(plot)], setCursor: [(plot) => this.#legend(plot)] },
    };
  }

  /**
   * period leaves out the time before the first measurement, or a new VM's graphs would look empty.
   * A move may be newer than the last step's beginning.
   * @param {number} min
   * @param {number} max
   * @returns {[number, number]}
   */
  #period(min, max) {
    const series = Object.values(this.#history?.series ?? {});
    const first = this.#history?.times?.find((_, i) => series.some((values) => values[i] !== null)) ?? min;
    const moves = this.#moves().map((m) => m.at);
    return [Math.max(min, Math.min(first, ...moves, max - shortest * (max - min))), Math.max(max, ...moves)];
  }

  #moves() {
    return (this.#history?.moves ?? []).map(({ at, kind }) => ({ at: Date.parse(at) / 1000, kind }));
  }

  /**
   * mark draws a solid line with a flag for a failover or a restart, and a dashed one for a
   * switchover.
   * @param {Plot} plot
   */
  #mark(plot) {
    const { ctx, bbox: { left, top, height: tall } } = plot;
    const px = devicePixelRatio;
    ctx.save();
    for (const { at, kind } of this.#moves()) {
      const x = Math.round(plot.valToPos(at, 'x', true));
      if (x < left) {
        continue;
      }
      const failover = kind !== 'switchover';
      ctx.strokeStyle = ctx.fillStyle = colour(failover ? 'failed' : 'soft')();
      ctx.lineWidth = 2 * px;
      ctx.setLineDash(failover ? [] : [4 * px, 3 * px]);
      ctx.stroke(new Path2D(`M${x},${top}v${tall}`));
      if (failover) {
        ctx.fill(new Path2D(`M${x},${top + 2 * px}l${-5 * px},${-8 * px}h${10 * px}z`));
      }
    }
    ctx.restore();
  }

  /** @param {Plot} plot */
  #legend({ cursor, data: [times = [], ...rows] }) {
    let at = cursor.idx ?? times.length - 1;
    while (cursor.idx == null && at > 0 && rows.every((row) => row[at] == null)) {
      at--;
    }
    const measured = rows.some((row) => row[at] != null);
    say(this.when, at in times && (measured || cursor.idx != null) ? time(1000 * times[at]) : '');
    this.values.forEach((value, i) => {
      const n = rows[i]?.[at];
      say(value, n == null ? '–' : this.spec.format(n));
    });
  }

  /** @param {KeyboardEvent} e */
  #step(e) {
    const [times] = this.plot.data;
    const last = times.length - 1;
    const at = this.plot.cursor.idx ?? last;
    const to = { ArrowLeft: at - 1, ArrowRight: at + 1, Home: 0, End: last }[e.key];
    if (to !== undefined && last >= 0 && !e.altKey && !e.metaKey) {
      e.preventDefault();
      this.#point(this.plot.valToPos(times[Math.max(0, Math.min(last, to))], 'x'));
    }
  }

  /** @param {number} left px; negative hides the cursor */
  #point(left) {
    this.plot.setCursor({ left, top: left < 0 ? left : 0 });
  }
}

/**
 * isolated returns the values between two gaps, which no line would show.
 * @param {Plot} plot
 * @param {number} series
 */
function isolated(plot, series) {
  const values = [...plot.data[series] ?? []];
  return values.flatMap((v, i) => (v != null && values[i - 1] == null && values[i + 1] == null ? [i] : []));
}
