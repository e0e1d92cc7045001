// The list of an app's deployments, each with its output, release and snapshot.

import * as actions from "./actions.js";
import { appPath, request, rights } from "./api.js";
import { outcome, showOutput } from "./builds.js";
import { deploymentRows } from "./deployment-rows.js";
import { h, show, text } from "./dom.js";
import { commitId, dateTime } from "./format.js";
import { apps, builds as runningBuilds, redraw, reloadOn } from "./live.js";
import { REPLACING, cautions, occasion, snapshotView, takeSnapshot } from "./snapshots.js";
import { badge, button, checkField, customCell, dialog, empty, grid, showError } from "./ui.js";
import { isPending, verdictView } from "./verdict.js";

/** No event announces the end of a dump in the background, or a verdict. */
const IN_PROGRESS_RELOAD_MS = 2000, VERDICT_RELOAD_MS = 10_000;

function confirmRollback(name, release, label, snapshots) {
  const fitting = snapshots.filter((item) => item.kind !== "manual" && !item.partial && (item.release || "cwd") === release);
  const snapshot = rights.isAdmin ? fitting.find((item) => item.previous) ?? fitting[0] : null;
  const data = snapshot && checkField("data", "Also restore its data", false,
    [`As of ${dateTime(snapshot.time)}, ${occasion(snapshot)}.`, REPLACING, ...cautions(snapshot)].join(" "));
  dialog({
    title: "Roll back?", ok: "Roll back", fields: data ? [data] : [],
    body: h("p", `${name} switches to ${label} without interruption.`),
    submit: async () => void (data?.control.checked ? actions.restoreSnapshot(name, snapshot) : actions.rollback(name, release)),
  });
}

function description({ build, release }) {
  if (!build && !release) return "Snapshot only";
  const { source, commit, ref } = release ?? build;
  const title = commit ? commit.message || "no message" : [ref, source].filter(Boolean).join(" of ") || "Update";
  const id = release?.name ?? build.release;
  const details = [commit && `${commit.author}, ${commitId(commit)} of ${source}`, id && `release ${id}`, build?.reason];
  return [h("span", title), details.filter(Boolean).map((line) => h("small.reason", line))];
}

function stateBadge({ build, release }) {
  if (!build && !release) return null;
  const state = badge("built");
  if (release?.current) state.set("online", "current");
  else if (build) state.set(...outcome({ ended: build.state }));
  return state.node;
}

/** A cell that is never updated, because a row that changes gets a new key. */
const fixedCell = (make) => customCell((row) => [make(row)]);
const keyOf = ({ build, release, snapshot }) => JSON.stringify([build?.name, build?.state, build?.verdict, release?.name, release?.current, snapshot]);

export async function deploymentList(name) {
  let rows = [], snapshots = [], timer = 0, lastLoad = 0;
  async function load() {
    lastLoad += 1;
    const id = lastLoad;
    const [{ builds }, { releases }, { copies }] = await Promise.all(["builds", "releases", "copies"].map((list) =>
      request("GET", appPath(name, list)).catch((problem) => {
        // In a cluster, the releases are known even while the machine with the data is down.
        if (id === lastLoad) showError(problem);
        return {};
      })));
    if (id !== lastLoad || !releases) return;
    snapshots = copies ?? [];
    rows = deploymentRows(builds ?? [], releases, snapshots);
    show(none, !rows.length);
    clearTimeout(timer);
    if (snapshots.some(({ inProgress }) => inProgress)) timer = setTimeout(load, IN_PROGRESS_RELOAD_MS);
    else if (builds?.some(({ verdict }) => isPending(verdict))) timer = setTimeout(load, VERDICT_RELOAD_MS);
    redraw();
  }
  const buttons = ({ time, build, release }) => [
    release && !release.current && button("Roll back", () => confirmRollback(name, release.name, release.name, snapshots),
      { class: "btn develop", "aria-label": `Roll back to ${release.name}` }),
    build && build.state !== "running" && button("Output", () => showOutput(name, build).catch(showError), { "aria-label": `Output of ${dateTime(time)}` }),
  ];
  const table = grid("Deployments", "deployments", [
    ["Deployment", "source", fixedCell(description)],
    ["State", "", fixedCell(stateBadge)],
    ["Verdict", "source", fixedCell(({ build }) => verdictView(build?.verdict))],
    ["Time", "", (row) => dateTime(row.time)],
    ["Snapshot", "whole", fixedCell(({ snapshot }) => snapshot && snapshotView(name, snapshot, load))],
    ["", "acts", fixedCell(buttons)],
  ], keyOf);
  const none = show(empty("No deployments yet: the app runs from its own directory."), false);
  // The app's own progress line is above the tabs, and usually out of sight from here.
  const doing = h("small");
  const cwd = button("Run from its own directory", () => confirmRollback(name, "cwd", "its own directory", snapshots), { class: "btn changes" });
  const take = button("Take a snapshot", () => takeSnapshot(name).catch(showError), { class: "btn changes" });
  const node = h("section.stack", h("div.heading", h("h2", "Deployments"), doing, h("div.actions", cwd, take)), table.node, none);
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
