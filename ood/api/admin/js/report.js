// The script of a report, which ood/common/html_report.py inlines together with its imports.

import { appCharts, deploymentMarks, storedRange } from './app-charts.js';
import { deploymentRows } from './deployment-rows.js';
import { diagnosisCard } from './diagnoses.js';
import { errorTable, routeTable, tableSection } from './diagnostic-tables.js';
import { h } from './dom.js';
import { dateTime, escapeControls } from './format.js';
import { profileSections } from './profile.js';
import { empty, factRows } from './ui.js';
import { commitText, verdictView } from './verdict.js';

/** The API's responses, by the keys of SOURCES in that file. Those that failed are `missing`. */
const report = JSON.parse(document.getElementById('data')?.textContent ?? '');
/** The length of `recentHistory`, which has a point for each minute. */
const RECENT_HOURS = 3;

function reportedDiagnoses() {
  const { enabled, diagnoses, errors } = report.diagnostics;
  const none = enabled ? 'ood has no diagnosis for this app.' : 'Diagnostics are turned off.';
  return [diagnoses.length ? diagnosisCard(diagnoses) : empty(none), errorTable(errors)];
}

function reportedDeaths() {
  /** @type {{ time: string, cause: string, stack: string[] }[]} */
  const deaths = report.deaths.deaths;
  const frameRow = (/** @type {string} */ frame) => h('div', escapeControls(frame));
  return tableSection('Crashes and hangs', deaths, [
    ['Time', '', ({ time }) => dateTime(time)],
    ['Cause', '', ({ cause }) => cause],
    ['Stack', 'source', ({ stack }) => h('div', stack.map(frameRow))],
  ]);
}

function reportedCharts() {
  const { history, recentHistory, builds, releases } = report;
  const until = Date.parse(report.time);
  const first = history.points[0]?.time ?? Infinity;
  const hours = Math.max(Math.ceil((until / 1000 - first) / 3600), 1);
  const finest = (hours <= RECENT_HOURS && recentHistory) || history;
  const { range, series } = storedRange(hours, finest, until);
  const marks = deploymentMarks(builds?.builds, releases?.releases);
  const charts = appCharts().map(({ node, update, kinds }) => {
    update({ ...range, marks, to: dateTime(until) }, ...kinds.map(series));
    return node;
  });
  const note = h('small', 'Dashed lines are deployments.');
  return [h('div.heading', h('h2', 'Traffic and resources'), note), h('div.charts', charts)];
}

function reportedVersions() {
  const { status, version, builds, releases } = report;
  /** @type {{ time: string, build?: any, release?: any }[]} */
  const rows = deploymentRows(builds?.builds ?? [], releases?.releases ?? [], []);
  const current = rows.find(({ release }) => release?.current)?.release;
  const facts = factRows({
    App: escapeControls(status?.version ?? ''),
    Release: current?.name,
    Commit: commitText(current?.commit),
    'Node.js': status?.node,
    ood: version?.ood,
  });
  return [
    h('section', h('h2', 'Versions'), h('dl.card.facts', facts)),
    tableSection('Deployments', rows, [
      ['Release', '', ({ build, release }) => release?.name ?? (build.release || build.state)],
      ['Time', '', ({ time }) => dateTime(time)],
      ['Commit', 'source', ({ release }) => commitText(release?.commit)],
      ['Verdict', 'source', ({ build }) => verdictView(build?.verdict)],
    ]),
  ];
}

document.title = `Report on ${report.app}`;
document.body.append(
  h(
    'main.stack',
    h('h1', document.title),
    h('p.summary', `Created ${new Date(report.time)}`),
    h('p', 'Values in error messages are masked, but names and other plain words can remain.'),
    report.missing.map((/** @type {string} */ reason) => h('p.warn', `Not included: ${reason}`)),
    report.diagnostics && reportedDiagnoses(),
    report.deaths?.deaths?.length ? reportedDeaths() : [],
    report.history && reportedCharts(),
    report.routes && routeTable(report.routes),
    report.profile?.profile
      ? profileSections(report.profile.profile)
      : empty(`No CPU profile. To record one: ood profile ${report.app}`),
    reportedVersions()
  )
);
