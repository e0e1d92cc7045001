// The Usage page: what each app has used in a month, as a table and by day.

import { request } from './api.js';
import { chart } from './charts.js';
import { h, saveFile } from './dom.js';
import { bytes, dateTime, duration, ms, whole } from './format.js';
import { button, empty, grid, heading } from './ui.js';

/**
 * @typedef {Record<string, number | null> & { day: string }} DayUsage
 * @typedef {{ app: string, deleted: string | null, days: DayUsage[], [figure: string]: any }} AppUsage
 */

const MEGABYTE = 2 ** 20;
const SERVED =
  'Served is the share of time in which an app was available. Time stopped or in maintenance is left out.';
const MONTH_NAME = new Intl.DateTimeFormat('en', {
  month: 'long',
  year: 'numeric',
  timeZone: 'UTC',
});

/** @type {(format: (value: number) => string) => (value: number | null) => string} */
const orDash = (format) => (value) => (value === null || Number.isNaN(value) ? '–' : format(value));
const cpuTime = (/** @type {number} */ seconds) => (seconds < 60 ? ms : duration)(seconds * 1000);

/** @type {[label: string, key: string, format: (value: number | null) => string, minimum: number, unit: number][]} */
const FIGURES = [
  ['Requests', 'requests', orDash(whole), 10, 1],
  ['Sent', 'bytesSent', orDash(bytes), 1024, 1024],
  ['CPU time', 'cpuSeconds', orDash(cpuTime), 1, 1],
  ['Average memory', 'memoryBytes', orDash(bytes), 10 * MEGABYTE, MEGABYTE],
  ['Disk', 'diskBytes', orDash(bytes), MEGABYTE, MEGABYTE],
  ['Served', 'servedPercent', orDash((value) => `${value} %`), 100, 1],
];

/** @param {AppUsage} usage */
const nameOf = ({ app, deleted }) => (deleted ? `${app} (deleted ${dateTime(deleted)})` : app);

/**
 * Returns a day's figure for some apps: the sum, or the lowest share of time served.
 * @param {AppUsage[]} apps
 * @param {string} key
 * @param {string} date
 */
function figureOn(apps, key, date) {
  const values = apps.flatMap(({ days }) => days.find((one) => one.day === date)?.[key] ?? []);
  if (!values.length) return NaN;
  return key === 'servedPercent' ? Math.min(...values) : values.reduce((sum, one) => sum + one);
}

/**
 * Returns a chart of each figure, from the first day with records to the last. A single day fills
 * the width. Averages of memory have no sum, because the apps may have run at different times.
 * @param {string} month
 * @param {AppUsage[]} apps
 */
function dailyCharts(month, apps) {
  const recorded = apps.flatMap(({ days }) => days.map(({ day }) => Number(day.slice(-2))));
  const last = Math.max(1, ...recorded);
  const first = Math.min(last, ...recorded);
  const ago = (/** @type {number} */ age) =>
    `${month}-${String(Math.max(last - age, first)).padStart(2, '0')}`;
  const range = {
    samples: Math.max(last - first + 1, 2),
    from: ago(last - first),
    to: ago(0),
    ago,
    time: (/** @type {number} */ age) => Date.parse(ago(age)),
    description: 'this month',
  };
  const figures = FIGURES.filter(([, key]) => key !== 'memoryBytes' || apps.length === 1);
  return figures.map(([label, key, format, minimum, unit]) => {
    const title = key === 'servedPercent' && apps.length > 1 ? 'Served (lowest)' : label;
    const one = chart(title, [['', 'one']], format, minimum, unit);
    one.update(range, (/** @type {number} */ age) => figureOn(apps, key, ago(age)));
    return one.node;
  });
}

/**
 * @param {string} month
 * @param {AppUsage[]} apps
 */
function byDay(month, apps) {
  const charts = h('div.charts', dailyCharts(month, apps));
  const onchange = () => {
    const chosen = picker.value ? [apps[Number(picker.value)]] : apps;
    charts.replaceChildren(...dailyCharts(month, chosen));
  };
  const options = apps.map((one, index) => h('option', { value: String(index) }, nameOf(one)));
  const all = h('option', { value: '' }, 'All apps');
  const picker = h('select', { 'aria-label': 'App', onchange }, all, options);
  return [h('div.heading', h('h2', 'By day'), h('div.actions', picker)), charts];
}

/** @param {AppUsage[]} apps */
function table(apps) {
  const columns = FIGURES.map(([label, key, format]) => [
    label,
    'n',
    (/** @type {AppUsage} */ usage) => format(usage[key]),
  ]);
  const keyOf = (/** @type {AppUsage} */ { app, deleted }) => `${app} ${deleted}`;
  const rows = grid('Usage', '', [['App', 'name', nameOf], ...columns], keyOf);
  rows.update(apps);
  return [rows.node, h('p.summary', SERVED)];
}

/**
 * @param {HTMLElement} root
 * @param {string} [chosen] the month; by default the current one
 */
export async function usageView(root, chosen) {
  const query = new URLSearchParams({ csv: 'true', ...(chosen && { month: chosen }) });
  const { month, months, notes, apps, csv } = await request('GET', `/usage?${query}`);
  const options = [...new Set([month, ...months])]
    .sort()
    .reverse()
    .map((value) =>
      h('option', { value, selected: value === month }, MONTH_NAME.format(new Date(value)))
    );
  const onchange = () => (location.hash = `#/usage/${picker.value}`);
  const picker = h('select', { 'aria-label': 'Month', onchange }, options);
  const download = button('Download CSV', () => saveFile(`usage-${month}.csv`, [csv], 'text/csv'));
  root.append(
    heading('Usage', picker, apps.length > 0 && download),
    ...(notes.length ? [h('p.summary', notes.join(' '))] : []),
    ...(apps.length ? [...table(apps), ...byDay(month, apps)] : [empty('No usage in this month.')])
  );
  return { title: 'Usage' };
}
