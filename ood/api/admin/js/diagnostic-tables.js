// The tables of errors and routes, for the Diagnostics tab and the report.

import { locatedText } from './diagnoses.js';
import { h } from './dom.js';
import { dateTime, escapeControls, ms, percent, whole } from './format.js';
import { customCell, empty, grid } from './ui.js';

/**
 * @typedef {{ message: string, location: import('./diagnoses.js').CodeLocation | null,
 *   count: number, routes: string[], firstSeen: string, lastSeen: string,
 *   firstRelease: string, logged?: string }} ErrorGroup
 * @typedef {{ route: string, requests: number, errors: number, seconds: number,
 *   p50Ms: number | null, p95Ms: number | null }} RouteStats
 */

/**
 * A table that never changes, below its heading.
 * @template Row
 * @param {string} title
 * @param {Row[]} rows
 * @param {[label: string, className: string, content: (row: Row) => unknown][]} columns
 * @param {string} [note]
 * @returns {Node}
 */
export function tableSection(title, rows, columns, note = '') {
  const cells = columns.map(([label, className, content]) => [
    label,
    className,
    customCell((/** @type {Row} */ row) => [content(row)]),
  ]);
  const table = grid(title, '', cells, (/** @type {Row} */ row) => row);
  table.update(rows);
  const head = h('div.heading', h('h2', title), h('small', note));
  return h('section', head, rows.length ? table.node : empty('None recorded.'));
}

/** @param {ErrorGroup[]} errors */
export const errorTable = (errors) =>
  tableSection('Errors', errors, [
    [
      'Error',
      'source',
      ({ message, logged, location, routes }) => [
        locatedText({ text: message, logged, location }),
        h('small', escapeControls(routes.join(', '))),
      ],
    ],
    ['Count', 'n', (error) => whole(error.count)],
    ['Last seen', '', (error) => dateTime(error.lastSeen)],
    [
      'First seen',
      '',
      ({ firstSeen, firstRelease }) => [
        dateTime(firstSeen),
        firstRelease && h('small.reason', `release ${firstRelease}`),
      ],
    ],
  ]);

/**
 * @param {{ since: string, routes: RouteStats[] }} traffic
 * @param {number} [limit] the number of routes to show besides those with errors
 */
export function routeTable({ since, routes }, limit = Infinity) {
  const total = routes.reduce((sum, { seconds }) => sum + seconds, 0);
  const rows = routes.filter((row, index) => index < limit || row.errors > 0);
  const part = rows.length < routes.length ? `; ${rows.length} of ${routes.length} routes` : '';
  return tableSection(
    'Routes',
    rows,
    [
      ['Route', 'name path', (row) => escapeControls(row.route)],
      ['Requests', 'n', (row) => whole(row.requests)],
      ['Errors', 'n', (row) => h(row.errors ? 'b.bad' : 'span', whole(row.errors))],
      ['Typical', 'n', (row) => ms(row.p50Ms)],
      ['Slowest 5 %', 'n', (row) => ms(row.p95Ms)],
      ['Share of time', 'n', (row) => percent((100 * row.seconds) / total)],
    ],
    `Since ${dateTime(since)}${part}`
  );
}
