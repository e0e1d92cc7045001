// The cards at the top of an app's overview: does it work, what is running, and what changed?

import { lazy } from './api.js';
import { h, icon, rendered } from './dom.js';
import { feed } from './events.js';
import { tryAction } from './failures.js';
import { ago, appLink, commitId, count, dateTime, day, lastRun, number } from './format.js';
import { apps, isSite, problemsOf } from './live.js';
import { button, factRows } from './ui.js';
import { verdictView } from './verdict.js';

/**
 * @typedef {[text: string, tone?: string]} Figure
 * @typedef {{ state: string, good?: string }} Backup
 * @typedef {{ ref: string, pinned: boolean, current: string, nextUpdate: string }} Update
 */

/** As many as fit beside the other cards. */
const CHANGES_SHOWN = 3;
/** @type {Record<string, string>} */
const ICONS = { ok: 'online', idle: 'stopped', busy: 'busy' };
/** @type {Record<string, Figure>} */
const HEADLINES = {
  online: ['No problems', 'ok'],
  scheduled: ['Waiting for its next run', 'ok'],
  idle: ['Runs on demand', 'idle'],
  asleep: ['Asleep until the next request', 'idle'],
  launching: ['Starting', 'busy'],
  draining: ['Finishing requests', 'busy'],
  stopping: ['Stopping', 'busy'],
  stopped: ['Stopped', 'idle'],
  'waiting-restart': ['Crashed, will retry', 'bad'],
  errored: ['Failing', 'bad'],
};
/** @type {Record<string, Figure>} */
const CERTIFICATES = {
  partial: ['some domains have no certificate', 'warn'],
  terms: ['no certificate yet', 'warn'],
  pending: ['obtaining a certificate'],
  failed: ["a certificate can't be obtained", 'bad'],
};
/** @type {Record<string, Figure>} */
const BACKUP_NOTES = {
  failed: ['; the last attempt failed', 'bad'],
  late: ['; the next one is overdue', 'bad'],
  off: ['; backups are off', 'warn'],
};

const showRuns = lazy('./job-runs.js', 'showRuns');

/**
 * @param {any} app its status
 * @returns {Figure}
 */
function headline(app) {
  const ofState = HEADLINES[app.state] ?? [app.state, 'idle'];
  const { length } = problemsOf(app.name);
  if (ofState[1] === 'bad') return ofState;
  if (app.condition === 'down') return ['Down', 'bad'];
  if (app.condition === 'partly_failing') return ['Partly failing', 'bad'];
  if (!app.running) return ofState;
  if (app.maintenance) return ['In maintenance', 'warn'];
  return length ? [count(length, 'problem'), 'bad'] : ofState;
}

/**
 * @param {Backup | null} backup
 * @returns {Figure}
 */
function backupAge(backup) {
  const [note, tone] = BACKUP_NOTES[backup?.state ?? ''] ?? [''];
  return [`${backup?.good ? ago(backup.good) : 'none'}${note}`, tone];
}

/**
 * @param {any} app its status
 * @param {Backup | null} [backup] undefined while it is unknown
 * @returns {Record<string, Figure | false>}
 */
function statusFigures(app, backup) {
  const { sum, job, certificate, standby } = app;
  const isProxy = app.type === 'proxy';
  return {
    [isProxy ? 'Servers' : 'Workers']: app.running &&
      !job &&
      sum.wanted > 0 && [`${sum.online} of ${sum.wanted} online`],
    Traffic: app.running && isSite(app) && [`${number(app.requestsPerSecond)} requests/s`],
    Errors: app.errorsPerSecond > 0 && [`${number(app.errorsPerSecond)} requests/s`, 'warn'],
    'Last run': job?.lastRun && [lastRun(job.lastRun)],
    'Next run': job?.nextRun && [dateTime(job.nextRun)],
    Access: app.access && [app.access],
    HTTPS:
      certificate?.state === 'valid'
        ? [`valid until ${day(certificate.notAfter)}`]
        : CERTIFICATES[certificate?.state],
    Standby:
      standby &&
      (standby.inSync
        ? standby.gap
          ? [`${standby.standby}, incomplete: ${standby.gap}`, 'warn']
          : [`${standby.standby}, in sync`]
        : [`${standby.standby}, not in sync: ${standby.reason}`, 'warn']),
    'Last backup': !isProxy && backup !== undefined && backupAge(backup),
  };
}

/** @param {{ lead: Figure, figures: Record<string, Figure | false> }} status */
function statusView({ lead: [words, tone = ''], figures }) {
  const facts = Object.entries(figures).map(([label, figure]) => [
    label,
    figure && h('span', { class: figure[1] }, figure[0]),
  ]);
  return [
    h('p.lead', h('span', { class: `disc ${tone}` }, icon(ICONS[tone] ?? 'warning')), words),
    h('dl.facts', factRows(Object.fromEntries(facts))),
  ];
}

/** @param {any} app its status */
function codeOrigin({ type, release }) {
  if (type === 'proxy') return 'A proxy for other servers';
  return release ? `Release ${release}` : 'The files in its own directory';
}

/** @param {{ origin: string, version: string, update?: Update, release?: any, built?: string }} running */
function versionView({ origin, version, update, release, built }) {
  const { commit, verdict } = release ?? {};
  const isTag = update?.current && !commit?.name.startsWith(update.current);
  const named = isTag ? update.current : version;
  const lead = commit?.message || (named ? `Version ${named}` : origin);
  const facts = {
    Commit: commit && [h('code.chip', commitId(commit)), ` by ${commit.author}`],
    [update?.pinned ? 'Pinned to' : 'Follows']:
      update && (update.ref ? h('code.chip', update.ref) : 'the default branch'),
    Version: commit?.message && named,
    Built: built,
    Verdict: verdictView(verdict)?.[0],
    'Next update': update?.nextUpdate && dateTime(update.nextUpdate),
  };
  return [h('p.lead', lead), h('dl.facts', factRows(facts))];
}

/**
 * @param {string} title
 * @param {Node | (Node | false)[]} content
 * @param {string} label
 * @param {string | false} href
 */
const card = (title, content, label, href) =>
  h(
    'section.card',
    { 'aria-label': title },
    h('div.heading', h('h2', title), href && h('a.more', { href }, label)),
    content
  );

/** @param {{ name: string, type: string }} app */
export function appSummary({ name, type }) {
  const status = rendered(statusView);
  const openRuns = () =>
    tryAction('Loading the runs', () => showRuns(name, '', apps.get(name).job?.recentRuns));
  const runs = type === 'job' && h('p', button('Recent runs', openRuns, { class: 'btn small' }));
  const running = rendered(versionView);
  const changes = feed(() => ({ limit: CHANGES_SHOWN, app: name }));
  return {
    node: h(
      'div.answers',
      card('Status', [status.node, runs], 'See the log', appLink(name, 'log')),
      card(
        'Current version',
        running.node,
        'See all',
        type !== 'proxy' && appLink(name, 'releases')
      ),
      card('Recent changes', changes.node, 'See more', `#/events/${encodeURIComponent(name)}`)
    ),
    ready: changes.ready,
    /**
     * @param {any} app its status
     * @param {{ release?: { time: string }, backup?: Backup | null }} known
     */
    draw(app, { release, backup }) {
      const { version, update } = app;
      status.update({
        lead: headline(app),
        figures: statusFigures(app, backup),
      });
      running.update({
        origin: codeOrigin(app),
        version,
        update,
        release,
        built: release && ago(release.time),
      });
      changes.draw();
    },
  };
}
