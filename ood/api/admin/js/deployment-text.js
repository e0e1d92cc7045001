// What the list of deployments says about each deployment and rollback. No DOM, no requests.

import { outcome } from './builds.js';
import { OWN_DIRECTORY } from './deployment-rows.js';
import { who } from './events.js';
import { commitId, dateTime, duration, escapeControls } from './format.js';
import { forRole } from './role-text.js';

/**
 * @typedef {{ time: string, build?: any, release?: any, rollback?: any, snapshot?: any }} Row
 * @typedef {Row & { key: string, kind?: string, title: string, state: string[], commit?: string,
 *   author: string, took: string, reason: string, isCurrent?: boolean, facts: object }} Line
 */

/** @type {Record<string, string[]>} a badge's state and label, by the outcome in the history */
const ROLLBACK_STATES = {
  running: ['launching', 'running'],
  done: ['online', 'done'],
  partial: ['partial', 'partly done'],
  failed: ['failed', 'failed'],
  interrupted: ['partial', 'interrupted'],
};

/** @param {Row} row */
const releaseName = ({ build, release }) => release?.name ?? build?.release;

/** @param {Row} row */
function versionOf({ build, release }) {
  const { source, commit, version } = release ?? build;
  const origin = escapeControls([build?.ref, source].filter(Boolean).join(' of '));
  const title = commit ? commit.message || 'No message' : version && `Version ${version}`;
  return { title: escapeControls(title || origin || 'Update'), commit, source: origin };
}

/** @type {(row: Row, isRepeat: boolean) => string[]} */
function stateOf({ build, release }, isRepeat) {
  const { state, rollback } = build?.verdict ?? {};
  if (build && build.state !== 'succeeded') return outcome({ ended: build.state });
  if (rollback === 'done') return ['troubled', 'rolled back'];
  if (['regressed', 'failing'].includes(state)) return ['troubled', state];
  if (state === 'watching') return ['pending', state];
  if (release) return ['online', 'ready'];
  if (!build.release) return ['stopped', 'done']; // the app stays in its checkout
  return ['stopped', isRepeat ? 'no changes' : 'expired'];
}

/** @type {(row: Row, origin?: Row) => any} `origin` is the row that has built its release */
function describeDeployment(row, origin = row) {
  const { build, release } = row;
  return {
    ...versionOf(origin),
    state: stateOf(row, origin !== row),
    by: build?.by,
    elapsedMs: build?.state === 'running' ? NaN : build?.elapsedMs,
    reason: build?.reason,
    isCurrent: release?.current,
  };
}

/** @type {(row: Row, origin: Row | undefined, rows: Row[]) => any} */
function describeRollback({ rollback }, origin, rows) {
  const { target, by, outcome: ended } = rollback;
  const last = rows.find((row) => row.rollback?.outcome === 'done')?.rollback;
  const runsRelease = rows.some(({ release }) => release?.current);
  return {
    ...(target ? targetOf(target, origin, rows) : { title: rollback.text }),
    state: ROLLBACK_STATES[ended],
    by,
    elapsedMs: Date.parse(rollback.ended) - Date.parse(rollback.time),
    reason: (!target || ended !== 'done' || by.via === 'ood') && rollback.detail,
    isCurrent: target?.release === OWN_DIRECTORY && rollback === last && !runsRelease,
  };
}

/** @type {(target: { release: string, snapshot: string, backup: string }, origin: Row | undefined, rows: Row[]) => any} */
function targetOf({ release, snapshot, backup }, origin, rows) {
  const restored = rows.find((row) => row.snapshot?.name === snapshot)?.snapshot;
  if (snapshot && (restored?.partial || !release))
    return { kind: 'Restore to', title: restored ? dateTime(restored.time) : 'a snapshot' };
  const title = release === OWN_DIRECTORY ? "the app's own directory" : 'an earlier release';
  const kind = backup
    ? 'Restore from a backup to'
    : snapshot
      ? 'Rollback with data to'
      : 'Rollback to';
  return { kind, title, ...(origin && versionOf(origin)) };
}

/** @type {(row: Row, rows: Row[]) => Line} */
function describe(row, rows) {
  const { time, build, release, rollback } = row;
  const name = rollback?.target?.release ?? releaseName(row);
  const origin = rows.filter((other) => name && releaseName(other) === name).at(-1);
  const about = (rollback ? describeRollback : describeDeployment)(row, origin, rows);
  const [author, channel] = about.by ? who(about.by) : [''];
  const commit = about.commit && commitId(about.commit);
  const expiry = origin?.release ? '' : ' (no longer kept)';
  const took = about.elapsedMs >= 0 ? duration(about.elapsedMs) : '';
  const started = [dateTime(time), author && ` by ${author}`, channel && ` (${channel})`];
  return {
    ...row,
    ...about,
    key: rollback ? `${rollback.machine} ${rollback.id}` : (build ?? release).name,
    author,
    commit,
    took,
    reason: forRole(about.reason || ''),
    facts: {
      Commit: commit && `${commit} by ${escapeControls(about.commit.author)}: ${about.title}`,
      Source: about.source,
      Started: [...started, took && `, took ${took}`].join(''),
      Release: name && name !== OWN_DIRECTORY && name + expiry,
      'Restored snapshot': rollback?.target?.snapshot,
      'Restored backup': rollback?.target?.backup && dateTime(rollback.target.backup),
    },
  };
}

/**
 * Returns a line for each deployment and rollback.
 * @param {Row[]} rows
 */
export const describeRows = (rows) =>
  rows.filter((row) => row.build ?? row.release ?? row.rollback).map((row) => describe(row, rows));
