// Joins an app's builds, releases, snapshots and rollbacks into rows. No DOM, no requests.

/** Stands for the app's own directory where a release is expected. */
export const OWN_DIRECTORY = "cwd";
/** Kinds of snapshots that a deployment takes. */
const BEFORE_UPDATE = ["update", "failed", "unstarted"];
/** Older versions recorded the time of a build's last message, which comes a little before its end. */
const END_MARGIN_MS = 2000;
/** An automatic rollback is recorded only once its snapshot is complete. */
const SNAPSHOT_LEAD_MS = 5 * 60_000;

const timeOf = ({ time }) => Date.parse(time);
const ranAt = (build, item) => build.state === "running" || timeOf(item) <= timeOf(build) + build.elapsedMs + END_MARGIN_MS;

function isTakenFor(rollback, snapshot) {
  const from = timeOf(rollback) - (rollback.by.via === "ood" ? SNAPSHOT_LEAD_MS : 0);
  return snapshot.kind === "replaced" && from <= timeOf(snapshot) && (rollback.outcome === "running" || snapshot.time <= rollback.ended);
}

/**
 * Return rows `{ time, build, release, snapshot }` and `{ time, rollback, snapshot }`, newest first, as `builds` are. The
 * parts expire separately, so a row may have only one. Each is in exactly one row, but for rollbacks that are older than all
 * else: the history outlasts even a deleted app.
 */
export function deploymentRows(builds, releases, snapshots, rollbacks = []) {
  const rows = [...builds.map((build) => ({ time: build.time, build })), ...rollbacks.map((rollback) => ({ time: rollback.time, rollback }))];
  function place(key, item, isOfBuild, isOfRollback) {
    const row = rows.find(({ build, rollback, [key]: taken }) =>
      !taken && (build ? timeOf(build) <= timeOf(item) && isOfBuild(build) : rollback && isOfRollback?.(rollback, item)));
    if (row) row[key] = item;
    else rows.push({ time: item.time, [key]: item });
  }
  for (const release of releases) place("release", release, (build) => (build.release ? build.release === release.name : ranAt(build, release)));
  for (const snapshot of snapshots) place("snapshot", snapshot, (build) => BEFORE_UPDATE.includes(snapshot.kind) && ranAt(build, snapshot), isTakenFor);
  rows.sort((a, b) => timeOf(b) - timeOf(a));
  return rows.slice(0, rows.findLastIndex(({ rollback, snapshot }) => snapshot || !rollback) + 1);
}
