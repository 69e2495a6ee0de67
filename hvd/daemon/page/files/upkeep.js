// When a virtual machine starts after a power cut, by what it counts as up, and whether it is restarted when it hangs.
import { list } from './words.js';

/**
 * upkeepFacts say that in a VM's view.
 * @param {VM} vm
 */
export function upkeepFacts({ start, up, up_port: port, restart_hung: restart }) {
  /** @type {[string, string][]} */
  const rows = [];
  if (start?.after) {
    rows.push(['Starts after', list(start.after) + (start.delay ? `, with a delay of ${start.delay}` : '')]);
  } else if (start?.delay) {
    rows.push(['Starts after', `a delay of ${start.delay}`]);
  }
  if (up || port) {
    rows.push([up ? 'Is up' : 'Counts as up', port ? `by its port ${port}` : 'by its agent']);
  }
  if (restart) {
    rows.push(['If it hangs', `it is restarted after ${restart}`]);
  }
  return rows;
}
