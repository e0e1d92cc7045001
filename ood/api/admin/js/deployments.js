// The list of an app's deployments, each with its output, release and snapshot.

import * as actions from "./actions.js";
import { appPath, request, rights } from "./api.js";
import { outcome, showOutput } from "./builds.js";
import { deployDialog } from "./deploy-dialog.js";
import { deploymentRows } from "./deployment-rows.js";
import { h, show, text } from "./dom.js";
import { who } from "./events.js";
import { showLoadError, tryAction } from "./failures.js";
import { commitId, dateTime, duration, escapeControls } from "./format.js";
import { apps, builds as runningBuilds, redraw, reloadOn } from "./live.js";
import { forRole } from "./role-text.js";
import { OWN_DIRECTORY, rollbackDialog } from "./rollback-dialog.js";
import { snapshotView, takeSnapshot } from "./snapshots.js";
import { badge, button, customCell, empty, grid } from "./ui.js";
import { isPending, verdictView } from "./verdict.js";

/** No event announces the end of a dump in the background, or a verdict. */
const IN_PROGRESS_RELOAD_MS = 2000, VERDICT_RELOAD_MS = 10_000;

function description({ build, release }) {
  if (!build && !release) return "Snapshot only";
  const { source, commit, ref, version } = release ?? build;
  const origin = [ref, source].filter(Boolean).join(" of ");
  const title = commit ? [h("code", commitId(commit)), " ", h("b", escapeControls(commit.message) || "no message")]
    : version ? h("b", `Version ${escapeControls(version)}`) : origin || "Update";
  const id = release?.name ?? build.release;
  const details = [commit ? escapeControls([commit.author, source].filter(Boolean).join(", ")) : version && origin, id && `release ${id}`];
  return [h("span", title), details.filter(Boolean).map((line) => h("small.reason", line))];
}

function deployedBy({ build }) {
  const [name, channel] = build?.by ? who(build.by) : ["–"];
  return [h("span", name), channel && h("small.channel", channel)];
}

function result({ build, release }) {
  if (!build && !release) return null;
  const state = badge("built");
  if (release?.current) state.set("online", "current");
  else if (build) state.set(...outcome({ ended: build.state }));
  const [verdict, summary] = verdictView(build?.verdict) ?? [];
  return [h("div.actions", state.node, verdict), summary, build?.reason && h("small.reason", forRole(build.reason))];
}

/** A build that asked a question has done nothing, and a later one has settled it. */
const withoutSettledQuestions = (builds) => builds.filter(({ state }, at) => state !== "question" || at === 0);

/** A cell that is never updated, because a row that changes gets a new key. */
const fixedCell = (make) => customCell((row) => [make(row)]);
const keyOf = ({ build, release, snapshot }) => JSON.stringify([build?.name, build?.state, build?.verdict, release?.name, release?.current, snapshot]);

export async function deploymentList(name, ...tools) {
  let rows = [], timer = 0, lastLoad = 0;
  async function load() {
    lastLoad += 1;
    const id = lastLoad;
    const [{ builds }, { releases }, { copies }] = await Promise.all(["builds", "releases", "copies"].map((list) =>
      request("GET", appPath(name, list)).catch((problem) => {
        // In a cluster, the releases are known even while the machine with the data is down.
        if (id === lastLoad) showLoadError(problem);
        return {};
      })));
    if (id !== lastLoad || !releases) return;
    const snapshots = copies ?? [];
    rows = deploymentRows(withoutSettledQuestions(builds ?? []), releases, snapshots);
    show(none, !rows.length);
    clearTimeout(timer);
    if (snapshots.some(({ inProgress }) => inProgress)) timer = setTimeout(load, IN_PROGRESS_RELOAD_MS);
    else if (builds?.some(({ verdict }) => isPending(verdict))) timer = setTimeout(load, VERDICT_RELOAD_MS);
    redraw();
  }
  const rollBack = (release) => tryAction("Rolling back", () => rollbackDialog(name, release), { app: name });
  const buttons = ({ time, build, release }) => [
    release && !release.current && button("Roll back", () => rollBack(release.name),
      { class: "btn develop", "aria-label": `Roll back to ${release.name}` }),
    build?.state === "question" && button("Answer", () => tryAction("Deployment", () => deployDialog(name, build)), { class: "btn changes" }),
    build && build.state !== "running" && button("Output", () => tryAction("Loading the output", () => showOutput(name, build)), { "aria-label": `Output of ${dateTime(time)}` }),
  ];
  const table = grid("Deployments", "deployments", [
    ["Deployment", "source", fixedCell(description)],
    ["By", "", fixedCell(deployedBy)],
    ["Time", "", (row) => dateTime(row.time)],
    ["Duration", "", ({ build }) => (build && build.state !== "running" ? duration(build.elapsedMs) : "–")],
    ["Verdict", "source", fixedCell(result)],
    ["Snapshot", "whole", fixedCell(({ snapshot }) => snapshot && snapshotView(name, snapshot, load))],
    ["", "acts", fixedCell(buttons)],
  ], keyOf);
  const none = show(empty("No deployments yet: the app runs from its own directory."), false);
  // The app's own progress line is above the tabs, and usually out of sight from here.
  const doing = h("small");
  const cwd = button("Run from its own directory", () => rollBack(OWN_DIRECTORY), { class: "btn changes" });
  const take = button("Take a snapshot", () => takeSnapshot(name), { class: "btn changes" });
  const node = h("section.stack", h("div.heading", h("h2", "Deployments"), doing, h("div.actions", cwd, tools, take)), table.node, none);
  const directory = rights.isAdmin && (await request("GET", appPath(name, "config"))).cwd;
  const revision = () => [apps.get(name)?.release, actions.work.has(name), runningBuilds.some(({ app }) => app === name)].join();
  let shownRevision = revision();
  const unsubscribe = reloadOn("deploy", name, load);
  await load();
  return {
    node,
    draw(app) {
      if (shownRevision !== revision()) load();
      shownRevision = revision();
      table.update(rows);
      show(cwd, app.release && directory);
      const work = actions.work.get(name);
      text(doing, work ? `${work} …` : "");
      for (const control of node.querySelectorAll(".changes, .develop")) control.disabled = Boolean(work);
    },
    close() {
      lastLoad += 1;
      clearTimeout(timer);
      unsubscribe();
    },
  };
}
