// A release's commit and the result of watching it, for the list of deployments and the report.

import { h } from './dom.js';
import { commitId, escapeControls } from './format.js';
import { badge } from './ui.js';

const VERDICT_BADGES = {
  watching: 'pending',
  passed: 'good',
  regressed: 'troubled',
  failing: 'troubled',
  inconclusive: 'stopped',
  interrupted: 'stopped',
};

/** @typedef {{ state: keyof typeof VERDICT_BADGES, summary: string, rollback: string }} Verdict */

/**
 * @typedef {{ name: string, message: string }} Commit
 * @typedef {{ name: string, time: string, current: boolean, replaced?: string,
 *   commit?: Commit, version?: string }} Release
 */

/** @param {Commit} [commit] */
export const commitText = (commit) =>
  commit && `${commitId(commit)} ${escapeControls(commit.message)}`;

/** @param {Release} release */
export const releaseText = ({ name, commit, version }) =>
  commitText(commit) ?? (version ? `version ${escapeControls(version)}` : `release ${name}`);

/** @param {Verdict | null} [verdict] */
export const isPending = (verdict) =>
  verdict?.state === 'watching' || verdict?.rollback === 'running';

/** @param {Verdict | null} [verdict] */
export function verdictView(verdict) {
  if (!verdict) return null;
  const state = VERDICT_BADGES[verdict.state];
  const { node, set } = badge(state);
  set(state, verdict.rollback === 'done' ? 'rolled back' : verdict.state);
  return [node, h('small.reason', escapeControls(verdict.summary))];
}
