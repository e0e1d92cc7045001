// A CPU profile: the functions with the most time, and a flame graph.

import { d3 } from '../vendor/d3-flame-graph.js';
import { locatedText, locationText } from './diagnoses.js';
import { tableSection } from './diagnostic-tables.js';
import { h } from './dom.js';
import { dateTime, escapeControls, ms, percent } from './format.js';

/**
 * @typedef {import('./diagnoses.js').CodeLocation} CodeLocation
 * @typedef {{ parent: number, location: CodeLocation, own: boolean, totalMs: number }} CallNode
 * @typedef {{ time: string, release: string, seconds: number, busyMs: number, nodes: CallNode[],
 *   functions: { location: CodeLocation, callee: string, ms: number }[] }} CpuProfile
 * @typedef {{ name: string, value: number, own: boolean, children: Frame[] }} Frame
 */

const OWN_COLOUR = '#ffb066';
const OTHER_COLOUR = '#c5d3e6';

/** @param {CodeLocation} location */
const functionName = (location) => location.function || '(anonymous)';

/** @param {CallNode[]} nodes */
function callTree(nodes) {
  /** @type {Frame[]} */
  const frames = nodes.map(({ location, own, totalMs }) => ({
    name: `${escapeControls(functionName(location))} ${locationText(location)}`.trim(),
    value: totalMs,
    own,
    children: [],
  }));
  nodes.forEach(({ parent }, index) => frames[parent]?.children.push(frames[index]));
  return frames[0];
}

/** @param {CallNode[]} nodes */
function flameGraph(nodes) {
  const { flamegraph, select } = /** @type {any} */ (d3);
  const plot = h('div', { role: 'img', 'aria-label': 'Flame graph of the CPU profile' });
  const graph = flamegraph()
    .transitionDuration(0)
    .minFrameSize(2)
    .inverted(true)
    .resetHeightOnZoom(true)
    .color((/** @type {{ data: Frame }} */ { data }) => (data.own ? OWN_COLOUR : OTHER_COLOUR))
    .label((/** @type {{ data: Frame }} */ { data }) => `${data.name}: ${ms(data.value)}`);
  let width = 0;
  function fit() {
    if (!plot.clientWidth || plot.clientWidth === width) return;
    width = plot.clientWidth;
    select(plot).datum(callTree(nodes)).call(graph.width(width));
  }
  new ResizeObserver(() => requestAnimationFrame(fit)).observe(plot);
  const legend =
    'Each bar is a function, below its caller, and as wide as its time. ' +
    "The app's own code is orange. Click a bar to zoom.";
  return h('div.card.stack.flames', h('p.doc', legend), plot);
}

/**
 * @param {CpuProfile} profile
 * @returns {Node[]}
 */
export function profileSections({ time, release, seconds, busyMs, functions, nodes }) {
  const table = tableSection(
    'CPU profile',
    functions,
    [
      [
        'Function',
        'source',
        ({ location, callee }) => [
          locatedText({ text: functionName(location), location }),
          callee && h('small', `mostly in ${escapeControls(callee)}`),
        ],
      ],
      ['Time', 'n', (row) => ms(row.ms)],
      ['Share', 'n', (row) => percent((100 * row.ms) / busyMs)],
    ],
    `${dateTime(time)}${release && `, release ${release}`}: ` +
      `one worker was busy for ${ms(busyMs)} of ${ms(seconds * 1000)}`
  );
  return nodes.length > 1 ? [table, flameGraph(nodes)] : [table];
}
