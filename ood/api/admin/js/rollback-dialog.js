// The rollback dialog, which names both versions and says what happens to the data.

import { restoreSnapshot, rollback } from './actions.js';
import { appPath, request, rights } from './api.js';
import { OWN_DIRECTORY } from './deployment-rows.js';
import { dialog } from './dialog.js';
import { h, text } from './dom.js';
import { tryAction } from './failures.js';
import { commitId, dateTime } from './format.js';
import { REPLACING, cautions, occasion } from './snapshots.js';
import { checkField, factRows } from './ui.js';
import { releaseText } from './verdict.js';

/**
 * @typedef {import('./verdict.js').Release} Release
 * @typedef {{ kind: string, reason: string, time: string, release: string, partial: boolean,
 *   previous: boolean }} Snapshot
 */

const DATA_STAYS =
  "Databases and files stay as they are now. Migrations aren't undone, so the code must work with the current data.";

/** @param {Release} [release] */
const versionView = (release) =>
  release
    ? [h('b.source', releaseText(release)), h('small.reason', `built ${dateTime(release.time)}`)]
    : "the app's own directory";

/**
 * Returns the snapshot with the data that a release last had, if there is one.
 * @param {string} name
 * @param {string} release
 */
async function snapshotOf(name, release) {
  // In a cluster, the code can be rolled back even while the machine with the data is down.
  /** @type {{ copies: Snapshot[] }} */
  const { copies } = await request('GET', appPath(name, 'copies')).catch(() => ({ copies: [] }));
  const fitting = copies.filter(
    (item) => item.kind !== 'manual' && !item.partial && (item.release || OWN_DIRECTORY) === release
  );
  return fitting.find((item) => item.previous) ?? fitting.at(0);
}

/**
 * @param {string} name
 * @param {string} [wanted] a release or OWN_DIRECTORY; by default the one that the current one replaced
 */
export async function rollbackDialog(name, wanted) {
  /** @type {{ releases: Release[] }} */
  const { releases } = await request('GET', appPath(name, 'releases'));
  const from = releases.find(({ current }) => current);
  const to = releases.find((release) =>
    wanted
      ? release.name === wanted
      : from && release.name < from.name && release.name <= (from.replaced || from.name)
  );
  if (!to && wanted !== OWN_DIRECTORY)
    throw new Error(`${name} has no ${wanted ? `release ${wanted}` : 'earlier release'}`);
  if (to === from) throw new Error(`${name} already runs that version`);
  const release = to?.name ?? OWN_DIRECTORY;
  const snapshot = await snapshotOf(name, release);
  const restore = checkField('data', 'Also restore its data');
  const mayRestore = Boolean(snapshot) && rights.isAdmin;
  const data = h('span', { role: 'status' }, DATA_STAYS);
  if (snapshot) {
    const restored = [
      `Goes back to ${dateTime(snapshot.time)}, ${occasion(snapshot)}.`,
      REPLACING,
      ...cautions(snapshot),
    ].join(' ');
    restore.control.addEventListener('change', () =>
      text(data, restore.control.checked ? restored : DATA_STAYS)
    );
  }
  const otherwise = snapshot
    ? 'To restore its data too, ask an administrator.'
    : 'No snapshot of its data is available.';
  const isNewer = from && to && to.name > from.name;
  dialog({
    title: `Roll back ${name}?`,
    ok: 'Roll back',
    fields: mayRestore ? [restore] : [],
    body: [
      isNewer && h('p.warn', 'This release is newer than the current one.'),
      h('dl.facts', factRows({ From: versionView(from), To: versionView(to), Data: data })),
      !mayRestore && h('p.doc', otherwise),
    ],
    submit: async () => {
      if (restore.control.checked) restoreSnapshot(name, snapshot);
      else
        rollback(
          name,
          release,
          to?.commit ? commitId(to.commit) : (to?.name ?? 'from its own directory')
        );
    },
  });
}

/** @type {(name: string, release?: string) => unknown} opens the dialog, or shows why it can't */
export const rollBack = (name, release) =>
  tryAction('Rolling back', () => rollbackDialog(name, release), { app: name });
