// A VM's graphs over an hour, a day or a month, with its failovers and switchovers.
import { $, draw, el, say } from './dom.js';
import { Graph, loadUPlot } from './graph.js';
import { cached, polled } from './polled.js';
import { spans, vmLink } from './route.js';
import { bytes, capital, milliseconds, sentence, span as during } from './words.js';

const every = 10_000; // ms between requests
const listed = 8; // moves below the graphs, which mark all

const rate = { format: (/** @type {number} */ n) => `${bytes(n).replace('bytes', 'B')}/s`, least: 1024, binary: true };
const delay = { format: milliseconds, least: 1 };

/** @type {import('./graph.js').Spec[]} */
const specs = [
  { title: 'Processor', series: { cpu_percent: 'Load' }, format: (n) => `${Number(n.toFixed(n < 10 ? 1 : 0))} %`, least: 10 },
  { title: 'Disk', series: { disk_read_bytes_per_second: 'Read', disk_write_bytes_per_second: 'Write' }, ...rate },
  { title: 'Network', series: { net_in_bytes_per_second: 'In', net_out_bytes_per_second: 'Out' }, ...rate },
  { title: 'Secondary lag', series: { lag_ms: 'Lag' }, ...delay },
  { title: 'Log rate', series: { log_bytes_per_second: 'To the secondary' }, ...rate },
  { title: 'Added delay', series: { delay_median_ms: 'Median', delay_p99_ms: '99th' }, ...delay },
];

/** @type {Graph[]} made once, and used for all VMs */
let graphs = [];

/**
 * @param {string} vm
 * @param {string} span
 */
export function showGraphs(vm, span) {
  draw($('#spans'), [vm, span], () => spans.map((s) => el('a', { href: vmLink(vm, s), 'aria-current': s === span && 'page' }, capital(s))));
  const { data, error } = polled('getHistory', { name: vm, span }, every);
  const library = cached('uPlot', Infinity, () => loadUPlot());
  const root = $('#graphs');
  if (library.data && graphs.length === 0) {
    graphs = specs.map((spec) => new Graph(library.data, root, spec));
  }
  const failure = error ?? library.error;
  const empty = data && Object.values(data.series ?? {}).every((values) => values.every((v) => v === null));
  say($('#graphs-note'), (failure && sentence(capital(failure.message))) || (empty ? `Nothing was measured in the last ${span}.` : ''));
  root.hidden = Boolean(failure || empty);
  graphs.forEach((graph) => graph.show(data));
  const moves = data?.moves ?? [];
  draw($('#moves'), moves, () => [
    ...moves.slice(-listed).reverse().map(({ at, kind, to }) => el('li', { 'data-kind': kind }, el('b', {}, capital(kind)), ` ${kind === 'restart' ? 'on' : 'to'} host ${to}: ${during(at, at)}`)),
    moves.length > listed && el('li', { class: 'hint' }, `and ${moves.length - listed} earlier`),
  ]);
}
