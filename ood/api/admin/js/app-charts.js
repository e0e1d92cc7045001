// The charts of an app's traffic and resources, for its Overview tab and its report.

import { chart } from './charts.js';
import { bytes, commitId, dateTime, ms, number, percent } from './format.js';

/**
 * @typedef {Record<string, number>} HistoryPoint
 * @typedef {{ stepSeconds: number, points: HistoryPoint[], current?: HistoryPoint }} StatsHistory
 * @typedef {{ time: string, elapsedMs: number, release: string }} Build
 * @typedef {{ name: string, commit?: { name: string, message: string } }} Release
 */

/** The field of the history API for each series. */
const HISTORY_FIELDS = /** @type {Record<string, string>} */ ({
  requests: 'requestsPerSecond',
  p50: 'latencyP50Ms',
  p95: 'latencyP95Ms',
  errors: 'errorsPerSecond',
  cpu: 'cpuPercent',
  memory: 'memoryBytes',
});

/**
 * Creates the charts, each with the `kinds` of its series.
 * @param {(time?: number) => void} [onSelect]
 */
export function appCharts(onSelect) {
  const single = [['', 'one']];
  const latencies = [
    ['slowest 5 %', 'two'],
    ['typical', 'one'],
  ];
  return [
    { kinds: ['requests'], ...chart('Requests per second', single, number, 1, 1, onSelect) },
    { kinds: ['p95', 'p50'], ...chart('Response time', latencies, ms, 5, 1, onSelect) },
    { kinds: ['errors'], ...chart('Errors per second', [['', 'bad']], number, 1, 1, onSelect) },
    { kinds: ['cpu'], ...chart('CPU', single, percent, 5, 1, onSelect) },
    { kinds: ['memory'], ...chart('Memory', single, bytes, 10 * 2 ** 20, 2 ** 20, onSelect) },
  ];
}

/**
 * Reads series from a stored history. Its minute in progress fills the time after the last point.
 * @param {StatsHistory} history
 * @param {(age: number) => number} secondsAt
 * @returns {(kind: string) => (age: number) => number}
 */
export function storedSeries({ stepSeconds: step, points, current }, secondsAt) {
  const at = new Map(points.map((item) => [item.time, item]));
  return (kind) => (age) => {
    const seconds = secondsAt(age);
    const begin = Math.floor(seconds / step) * step;
    const point = at.get(begin) ?? (current && seconds >= current.time ? current : null);
    // A minute without requests isn't stored.
    return point?.[HISTORY_FIELDS[kind]] ?? (['requests', 'errors'].includes(kind) ? 0 : NaN);
  };
}

/**
 * @param {number} hours
 * @param {StatsHistory} history
 * @param {number} [until] in milliseconds since 1970
 */
export function storedRange(hours, history, until = Date.now()) {
  const step = history.stepSeconds;
  const samples = Math.ceil((hours * 3600) / step) + 1;
  const last = Math.floor(until / 1000 / step) * step;
  const end = (/** @type {number} */ age) => last - (age - 1) * step;
  const time = (/** @type {number} */ age) => end(age) * 1000;
  const ago = (/** @type {number} */ age) => dateTime(time(age + 1));
  return {
    range: { samples, from: ago(samples - 1), ago, time, description: 'this period' },
    series: storedSeries(history, (age) => end(age) - 1),
  };
}

/**
 * Returns a chart's marks for the deployments that have changed the release.
 * @param {Build[]} [builds] newest first
 * @param {Release[]} [releases]
 */
export function deploymentMarks(builds = [], releases = []) {
  return builds
    .filter(({ release }) => release)
    .filter(({ release }, index, all) => release !== all[index + 1]?.release)
    .map(({ time: began, elapsedMs, release }) => {
      const time = Date.parse(began) + elapsedMs;
      const commit = releases.find(({ name }) => name === release)?.commit;
      const label = `Deployed ${dateTime(time)}: ${commit?.message || release}`;
      return { time, label, tag: commit ? commitId(commit) : 'deployed' };
    });
}

/**
 * Returns a chart's marks for the rollbacks in an app's history.
 * @param {{ kind: string, outcome: string, time: string }[]} [actions]
 */
export const rollbackMarks = (actions = []) =>
  actions
    .filter(({ kind, outcome }) => kind === 'rollback_app' && ['done', 'partial'].includes(outcome))
    .map(({ time }) => ({
      time: Date.parse(time),
      label: `Rolled back ${dateTime(time)}`,
      tag: 'rollback',
    }));
