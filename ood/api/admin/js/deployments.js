// An app's deployments and rollbacks, and below them the snapshots that belong to neither.

import * as actions from "./actions.js";
import { appPath, request, rights } from "./api.js";
import { OWN_DIRECTORY, deploymentRows } from "./deployment-rows.js";
import { deploymentTable } from "./deployment-table.js";
import { describeRows } from "./deployment-text.js";
import { List, h, show, text } from "./dom.js";
import { showLoadError } from "./failures.js";
import { apps, builds as runningBuilds, link, redraw, reloadOn } from "./live.js";
import { rollBack } from "./rollback-dialog.js";
import { snapshotView, takeSnapshot } from "./snapshots.js";
import { button, empty } from "./ui.js";
import { isPending } from "./verdict.js";

/** No event announces the end of a dump in the background, or a verdict. */
const IN_PROGRESS_RELOAD_MS = 2000, VERDICT_RELOAD_MS = 10_000;
/** As many as there are builds on record. */
const ROLLBACKS_MAX = 20;

const styled = new Promise((resolve) => { document.head.append(h("link", { rel: "stylesheet", href: "/ui/deployments.css", onload: resolve, onerror: resolve })); });

/** A build that asked a question has done nothing, and a later one has settled it. */
const withoutSettledQuestions = (builds) => builds.filter(({ state }, at) => state !== "question" || at === 0);

const sourcesOf = (app) => [...["builds", "releases", "copies"].map((list) => appPath(app, list)),
  `/actions?${new URLSearchParams({ app, kind: "rollback_app", limit: ROLLBACKS_MAX })}`];

/** A line of the history has the target of only its first app. */
const rollbacksOf = (app, history) => history.map((action) => (action.apps[0] === app ? action : { ...action, target: null }));

export async function deploymentList(name, ...tools) {
  let lines = [], others = [], timer = 0, lastLoad = 0;
  async function load() {
    lastLoad += 1;
    const id = lastLoad;
    const [{ builds = [] }, { releases }, { copies = [] }, { actions: history = [] }] = await Promise.all(sourcesOf(name).map((path) =>
      request("GET", path).catch((problem) => {
        // In a cluster, the releases are known even while the machine with the data is down.
        if (id === lastLoad) showLoadError(problem);
        return {};
      })));
    if (id !== lastLoad || !releases) return;
    lines = describeRows(deploymentRows(withoutSettledQuestions(builds), releases, copies, rollbacksOf(name, history)));
    others = copies.filter((snapshot) => !lines.some((line) => line.snapshot === snapshot));
    show(none, !lines.length);
    clearTimeout(timer);
    if (copies.some(({ inProgress }) => inProgress)) timer = setTimeout(load, IN_PROGRESS_RELOAD_MS);
    else if (builds.some(({ verdict }) => isPending(verdict))) timer = setTimeout(load, VERDICT_RELOAD_MS);
    redraw();
  }
  const table = deploymentTable(name, load);
  const none = show(empty("No deployments yet: the app runs from its own directory."), false);
  const snapshots = h("ul.card.flush.snapshots");
  const snapshotRows = new List(snapshots, (snapshot) => ({ node: h("li", snapshotView(name, snapshot, load)) }));
  // The app's own progress line is above the tabs, and usually out of sight from here.
  const doing = [h("small"), h("small")];
  const cwd = button("Run from its own directory", () => rollBack(name, OWN_DIRECTORY), { class: "btn changes" });
  const take = button("Take a snapshot", () => takeSnapshot(name), { class: "btn changes" });
  const node = h("div.stack.deployment-lists",
    h("section.stack", h("div.heading", h("h2", "Deployments"), doing[0], h("div.actions", cwd, tools)), table.node, none),
    h("section.stack", h("div.heading", h("h2", "Snapshots"), doing[1], h("div.actions", take)),
      h("p.summary", "Open a deployment or rollback for the snapshot taken before it. All others are listed here."), snapshots));
  const directory = rights.isAdmin && (await request("GET", appPath(name, "config"))).cwd;
  const revision = () => [apps.get(name)?.release, actions.work.has(name), runningBuilds.some(({ app }) => app === name), link.actions].join();
  let shownRevision = revision();
  const unsubscribe = reloadOn("deploy", name, load);
  await Promise.all([load(), styled]);
  return {
    node,
    draw(app) {
      if (shownRevision !== revision()) load();
      shownRevision = revision();
      table.update(lines);
      snapshotRows.update(others, JSON.stringify);
      show(snapshots, others.length);
      show(cwd, app.release && directory);
      const work = actions.work.get(name);
      for (const label of doing) text(label, work ? `${work} …` : "");
      for (const control of node.querySelectorAll(".changes, .develop")) control.disabled = Boolean(work);
    },
    close() {
      lastLoad += 1;
      clearTimeout(timer);
      unsubscribe();
    },
  };
}
