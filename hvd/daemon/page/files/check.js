// The host's health check: what is wrong stands open, the rest is folded away.
import { $, draw, el } from './dom.js';
import { findings, stateOfGrade } from './parts.js';
import { polled } from './polled.js';

const every = 15_000; // ms between requests

const rows = (/** @type {API.Finding[]} */ list) => findings(list.map(({ grade, what, line }) => ({ state: stateOfGrade(grade), name: what, text: line })));

const [problems, all] = [el('div'), el('div')];
$('#check').append(problems, el('details', {}, el('summary', {}, 'All checks'), all));

export function showCheck() {
  const { data, error } = polled('checkHost', {}, every);
  const bad = data?.filter((f) => f.grade !== 'ok');
  draw(problems, [bad, error?.message], () => (bad?.length ? rows(bad) : el('p', {}, error?.message ?? (bad ? 'All checks passed.' : 'Loading …'))));
  draw(all, data, () => rows(data ?? []));
}
