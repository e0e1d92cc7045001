// An app's page: its state, actions and tabs.

import * as actions from "./actions.js";
import { lazy, rights } from "./api.js";
import { attention } from "./attention.js";
import { pendingAppView } from "./builds.js";
import { attribute, h, icon, show, text } from "./dom.js";
import { count } from "./format.js";
import { apps, builds, hasWorkers, isSite, link, live, reloadOn } from "./live.js";
import { appLink, canRestart, shownState, siteLink } from "./overview.js";
import { rename } from "./rename.js";
import { overviewTab } from "./tab-overview.js";
import { workersTab } from "./tab-workers.js";
import { ariaDisable, badge, button, empty, iconButton, loadError } from "./ui.js";

const TABS = {
  "": ["Overview", overviewTab],
  workers: ["Workers", workersTab],
  jobs: ["Jobs", lazy("./tab-jobs.js", "jobsTab")],
  log: ["Log", lazy("./tab-log.js", "logTab")],
  settings: ["Settings", lazy("./tab-settings.js", "settingsTab")],
  all: ["All settings", lazy("./tab-settings.js", "allSettings")],
  database: ["Database", lazy("./tab-database.js", "databaseTab")],
  plan: ["Plan", lazy("./tab-plan.js", "planTab")],
  releases: ["Deployments", lazy("./tab-releases.js", "releasesTab")],
  clones: ["Clones", lazy("./tab-clones.js", "clonesTab")],
  deaths: ["Diagnostics", lazy("./tab-diagnostics.js", "diagnosticsTab")],
};

/** Static apps have no workers, and proxy apps no releases; only programs have databases. */
const hasTab = ({ type }, tab) => !{
  static: ["workers", "jobs", "database"], proxy: ["jobs", "database", "plan", "releases", "clones"], job: ["jobs"],
}[type]?.includes(tab);

const mayOpen = (tab) => ({ settings: rights.mayDevelop, plan: rights.mayDevelop, all: rights.isAdmin, database: rights.isAdmin })[tab] ?? true;

/** The number of workers per machine, which is what scaling changes. */
const workersPerMachine = (app) => Math.max(...(app.machines ?? [app]).map((item) => item.wanted));

/** A progress bar for rolling restarts, driven by their events. */
function progress(name) {
  const bar = h("progress", { max: 1, "aria-label": "Progress" });
  const label = h("span");
  const node = h("div.progress", { role: "status", hidden: true }, h("span.pic.busy.spin", icon("busy")), label, bar);
  let status = null;
  const close = reloadOn("restart", name, (event) => {
    status = !event || ["ended", "failed"].includes(event.data.phase) ? null : event.data;
  });
  return {
    node,
    draw() {
      const doing = actions.work.get(name);
      show(node, doing || status);
      const details = status && [status.doing, status.done && `${status.done} of ${status.workers} done`].filter(Boolean).join(", ");
      text(label, [doing ?? "Replacing workers", details].filter(Boolean).join(": "));
      if (status) bar.value = status.done / Math.max(status.workers, 1);
      else bar.removeAttribute("value");
    },
    close,
  };
}

export function appView(root, name, wantedTab = "", moment = "") {
  const tab = mayOpen(wantedTab) ? wantedTab : "";
  const [label, make] = TABS[tab] ?? TABS[""];
  const state = badge("stopped");
  const facts = h("p.summary");
  const toggle = button("Start", () => (apps.get(name).running ? actions.confirmStop(name) : actions.start(name)));
  const restart = button("Restart", () => actions.restart(name), { class: "btn develop", picture: "restart" });
  const run = button("Run now", () => actions.start(name), { picture: "play" });
  const workerCount = h("b");
  const fewer = iconButton("minus", "Remove a worker", () => actions.scale(name, "-1"));
  const more = iconButton("plus", "Add a worker", () => actions.scale(name, "+1"));
  const scaler = h("div.scaler", { role: "group", "aria-label": "Number of workers" }, fewer, workerCount, more);
  const deploy = h("a.btn.develop", { href: appLink(name, "releases") }, "Deploy");
  const maintenance = button("", () => actions.maintain(name, apps.get(name).maintenance));
  const dismiss = button("Dismiss intrusion alerts", () => actions.dismissSigns(name));
  const remove = button("Delete", () => actions.remove(name), { class: "btn danger" });
  const restartProgress = progress(name);
  const trouble = attention(name);
  const site = siteLink("btn", "Open app");
  const body = h("div.tab");
  const links = Object.entries(TABS).filter(([key]) => key !== "all").map(([key, [title]]) =>
    [key, h("a", { href: appLink(name, key), "aria-current": key === (tab === "all" ? "settings" : tab) ? "page" : null }, title)]);
  const workersLink = links[1][1];
  const page = h("div", { hidden: true, "data-tab": tab },
    h("div.heading", {},
      h("div.named", h("p.crumb", h("a", { href: "#/" }, "Apps")),
        h("h1", { tabindex: "-1" }, name), state.node),
      h("div.actions", site.node, toggle, restart, run, scaler, deploy, maintenance, dismiss, button("Rename", () => rename(name)), remove)),
    facts, restartProgress.node, trouble.nodes,
    h("nav.tabs", { "aria-label": `Pages of ${name}` }, links.map(([, item]) => item)),
    body);
  const notFound = h("div", { hidden: true }, h("h1", { tabindex: "-1" }, name),
    empty("There is no app with this name. ", h("a", { href: "#/" }, "See all apps")));
  let pending = null;
  root.append(page, notFound);
  let content = null;
  let closed = false;
  let started = false;
  let loadFailed = false;
  async function loadTab() {
    started = true;
    loadFailed = false;
    // A tab appears once it is complete: a form without its values would take input, and then lose it.
    const tabRoot = h("div.tab");
    body.replaceChildren();
    attribute(body, "aria-busy", "true");
    try {
      content = await make(tabRoot, name, moment);
    } catch (problem) {
      loadFailed = !closed && problem.status !== 401;
      if (loadFailed) body.replaceChildren(loadError(problem, loadTab));
      return;
    } finally {
      attribute(body, "aria-busy", null);
    }
    body.replaceChildren(tabRoot);
    if (closed) content?.close?.();
    else draw();
  }
  const retry = () => loadFailed && loadTab();
  live.addEventListener("again", retry);
  function draw() {
    const app = apps.get(name);
    show(page, app);
    const built = !app && builds.some((item) => item.app === name);
    show(notFound, !app && !built && link.loaded);
    if (built) {
      pending ??= pendingAppView(name);
      if (!pending.node.isConnected) root.append(pending.node);
      pending.draw();
    } else pending?.node.remove();
    if (!app) return;
    if (!started) loadTab();
    state.set(shownState(app));
    const busy = actions.work.has(name);
    const wanted = app.running || app.type === "proxy";
    text(facts, [app.type === "static" ? "static files" : wanted && !app.job && app.state !== "asleep" && `${app.sum.online} of ${count(app.sum.wanted, app.sum.parts)} online`,
      ["node", "static"].includes(app.type) ? "" : app.type, app.version && `version ${app.version}`, app.release && `release ${app.release}`,
      app.standby && `standby on ${app.standby.standby}, ${app.standby.inSync ? "in sync" : `not in sync: ${app.standby.reason}`}`,
      app.previewOf ? `preview of ${app.previewOf}, branch ${app.previewBranch}` : app.cloneOf && `clone of ${app.cloneOf}`]
      .filter(Boolean).join(" · "));
    text(toggle, app.running ? "Stop" : "Start");
    attribute(toggle, "class", app.running ? "btn" : "btn primary");
    text(workerCount, workersPerMachine(app));
    show(restart, canRestart(app));
    show(run, app.running && app.job && app.state !== "online");
    // The number of workers is unknown while the app is stopped.
    show(scaler, hasWorkers(app) && app.running);
    show(deploy, app.type !== "proxy");
    show(dismiss, app.findings?.some(({ kind }) => kind === "intrusion"));
    show(maintenance, isSite(app));
    text(maintenance, app.maintenance ? "End maintenance" : "Maintenance");
    for (const item of [toggle, restart, run, more, fewer, maintenance]) ariaDisable(item, busy);
    fewer.disabled = workersPerMachine(app) < 2;
    site.update(app);
    trouble.draw();
    text(workersLink, app.type === "proxy" ? "Servers" : "Workers");
    for (const [key, item] of links) show(item, hasTab(app, key) && mayOpen(key));
    restartProgress.draw();
    content?.draw?.(app);
  }
  return {
    title: `${name}: ${label}`,
    draw,
    close() {
      closed = true;
      live.removeEventListener("again", retry);
      restartProgress.close();
      content?.close?.();
    },
  };
}
