// A job's recent runs, each with its log.

import { appPath, request } from './api.js';
import { dialog } from './dialog.js';
import { h, text } from './dom.js';
import { dateTime, escapeRegExp, runTime, stripAnsi } from './format.js';
import { badge, empty } from './ui.js';

/**
 * @typedef {{ started: string, durationMs: number, outcome: string, reason: string,
 *   logUntil?: string }} Run
 */

/** The Log tab has the rest. */
const LINES_MAX = 1000;

/**
 * @param {string} app
 * @param {string} task
 * @param {Run} run
 */
async function logOf(app, task, { started, logUntil }) {
  if (!logUntil) return 'An older version of ood recorded this run. See the Log tab.';
  const prefix = task && `[cron.${task}] `;
  const query = new URLSearchParams({ since: started, until: logUntil, lines: String(LINES_MAX) });
  if (prefix) query.set('grep', `^${escapeRegExp(prefix)}`);
  /** @type {{ lines: { text: string }[] }} */
  const { lines } = await request('GET', `${appPath(app, 'log/search')}?${query}`);
  const shown = lines.map((line) => stripAnsi(line.text.slice(prefix.length)));
  if (shown.length >= LINES_MAX)
    shown.unshift(`Only ${LINES_MAX} lines are shown. See the Log tab.`);
  return shown.join('\n') || 'The log no longer has any lines of this run.';
}

/**
 * @param {string} app
 * @param {string} task the cron job; empty if the app itself is a job
 * @param {Run[]} [runs] newest first
 */
export function showRuns(app, task, runs = []) {
  const items = runs.map((run, at) => {
    const state = badge('stopped');
    state.set({ succeeded: 'good', failed: 'failed' }[run.outcome] ?? 'stopped', run.outcome);
    const log = h(
      'pre.log.output',
      { tabindex: '0', role: 'region', 'aria-label': `Log of the run at ${run.started}` },
      'Loading …'
    );
    const load = async () => text(log, await logOf(app, task, run).catch(({ message }) => message));
    const facts = [dateTime(run.started), runTime(run), run.reason].filter(Boolean).join(' · ');
    const node = h(
      'details',
      { open: at === 0, ontoggle: () => node.open && load() },
      h('summary', state.node, ` ${facts}`),
      log
    );
    return node;
  });
  dialog({
    title: `Recent runs of ${task || app}`,
    body: items.length ? items : empty('No runs yet.'),
  }).classList.add('runs');
}
