// The start page: the server, all apps, their problems, and the latest actions.

import * as actions from "./actions.js";
import { lazy, rights } from "./api.js";
import { attention } from "./attention.js";
import { attribute, h, icon, show, svg, text } from "./dom.js";
import { feed } from "./events.js";
import { showLoadError } from "./failures.js";
import { appLink, bytes, count, number, percent, whole } from "./format.js";
import { apps, builds, isProgram, isSite, link, originalOf, polled, problemsOf, sorted } from "./live.js";
import { server } from "./server.js";
import { termsNotice } from "./terms.js";
import { ariaDisable, button, customCell, grid, heading, hostName, iconButton, searchInput, stateCell } from "./ui.js";

/** Bars for the requests of each hour. Hidden from screen readers, since the totals are next to them. */
function hourBars() {
  const bars = svg("path", { class: "bars" });
  return {
    node: svg("svg", { class: "spark", viewBox: "0 0 96 20", preserveAspectRatio: "none", "aria-hidden": "true" }, bars),
    update(hours) {
      const top = Math.max(...hours, 1);
      attribute(bars, "d", hours.map((value, at) => `M${at * 4} 20h3v-${(value ? 2 + (value / top) * 18 : 0.5).toFixed(1)}h-3z`).join(""));
    },
  };
}

const TRAFFIC_MS = 10_000;

export { appLink };

/** Link to an app's log at a given time. */
export const logLink = (name, time) => appLink(name, `log/${encodeURIComponent(new Date(time).toISOString())}`);

const KINDS = { static: "static files", proxy: "proxy", worker: "worker", job: "job" };

/** An app whose processes run isn't shown as online while it has a problem of its own, or fails its visitors. */
export function shownState({ name, state, maintenance }) {
  if (!["online", "scheduled", "asleep"].includes(state)) return state;
  const isTroubled = problemsOf(name).some(({ subject, condition }) => subject === name || ["partly_failing", "down"].includes(condition));
  return maintenance ? "maintenance" : isTroubled ? "troubled" : state;
}

/** Static apps have no workers to replace, and restarting a job would run it. Developers start an app by restarting it. */
export const canRestart = (app) => (app.running || !rights.isAdmin) && app.type !== "static" && !app.job;

export const hostOf = (url) => url.split(/:\/*/)[1];

/** Return a site's addresses for visitors: each host once, with HTTPS where it has that, and public names first. */
export function siteUrls({ urls }) {
  const byHost = new Map();
  for (const url of urls) {
    const host = hostOf(url);
    if (!byHost.get(host)?.startsWith("https:")) byHost.set(host, url);
  }
  const rank = (url) => (url.includes("//127.0.0.1:") ? 3 : /\.localhost(:|$)/.test(url) ? 2 : url.startsWith("https:") ? 0 : 1);
  return [...byHost.values()].sort((a, b) => rank(a) - rank(b));
}

/** A link that opens a site in a new tab; `update(app)` sets its address. */
export function siteLink() {
  const words = h("span");
  const node = h("a.site", { target: "_blank", rel: "noopener noreferrer" }, words, icon("open"));
  return {
    node,
    update(app) {
      const [url = ""] = siteUrls(app);
      show(node, url);
      attribute(node, "href", url);
      text(words, url.replace(/^https:\/\//, "").replace(/[\w.-]*xn--[\w.-]+/, (host) => app.unicodeHosts?.[host] ?? host));
    },
  };
}

const stepOf = (build) => (build ? build.reason || `${build.step} …` : "");
const dismissBuild = lazy("./builds.js", "dismiss");

/** First builds that are running or have failed. They are no apps yet, so no command knows them. */
const INSTALLATION_COLUMNS = [
  ["Name", "name", customCell(({ app }) => [h("a", { href: appLink(app) }, app)])],
  ["State", "source", stateCell(({ state }) => ({ running: "building", question: "question" }[state] ?? "failed"), stepOf)],
  ["", "acts", customCell(({ app }) => {
    const dismiss = button("Dismiss", () => dismissBuild(app).catch(showLoadError), { class: "btn changes", "aria-label": `Dismiss ${app}` });
    return [dismiss, ({ state }) => show(dismiss, state !== "running")];
  })],
];

/** Sort apps by name, with clones and previews under their original if that is listed too. */
export function grouped(list) {
  const byName = new Map(list.map((app) => [app.name, app]));
  function groupOf(app) {
    const seen = new Set(); // an original can be deleted, and its name given to a clone of its clone
    let top = app;
    for (; byName.has(originalOf(top)); top = byName.get(originalOf(top))) {
      if (seen.has(top)) return app.name;
      seen.add(top);
    }
    return top.name;
  }
  return list.map((app) => {
    const group = groupOf(app);
    return { ...app, group, isNested: group !== app.name };
  }).sort((a, b) => a.group.localeCompare(b.group) || a.isNested - b.isNested || a.name.localeCompare(b.name));
}

export const nameCell = customCell(({ name }) => {
  const version = h("small"), newer = h("small.newer"), site = siteLink();
  return [[h("a", { href: appLink(name), "data-home-of": name }, hostName(name)), version, newer, site.node], (app) => {
    const available = app.update?.newer || app.update?.major;
    show(text(newer, `${available} is available`), available);
    text(version, [app.previewOf ? `preview of ${app.previewBranch}` : app.cloneOf && "clone", app.type !== "node" && KINDS[app.type], app.version && `v${app.version}`].filter(Boolean).join(" · "));
    version.parentNode.classList.toggle("nested", Boolean(app.isNested));
    site.update(app);
  }];
});

const hoursCell = customCell(() => {
  const bars = hourBars();
  return [[bars.node], ({ traffic }) => bars.update(traffic?.hours ?? [])];
});

/** Requests and errors of the period `today` or `week`. */
const tallyCell = (period) => customCell(() => {
  const requests = h("span"), errors = h("small.errors");
  return [[requests, errors], ({ traffic }) => {
    const tally = traffic?.[period];
    text(requests, tally ? whole(tally.requests) : "–");
    text(errors, tally ? count(tally.errors, "error") : "");
    errors.classList.toggle("bad", tally?.errors > 0);
  }];
});

const actionCell = customCell(({ name }) => {
  const toggle = iconButton("stopped", "", () => (apps.get(name)?.running ? actions.confirmStop(name) : actions.start(name)), { class: "btn icon changes" });
  const restart = iconButton("restart", `Restart ${name}`, () => actions.restart(name));
  return [[toggle, restart], (app) => {
    const label = `${app.running ? "Stop" : "Start"} ${name}`;
    if (toggle.title !== label) {
      toggle.title = label;
      toggle.setAttribute("aria-label", label);
      toggle.replaceChildren(icon(app.running ? "stopped" : "play"));
    }
    restart.style.visibility = canRestart(app) ? "" : "hidden";
    for (const item of [toggle, restart]) ariaDisable(item, actions.work.has(name));
  }];
});

export const stateColumn = ["State", "state", stateCell(shownState,
  ({ name }) => actions.work.get(name) ?? stepOf(builds.find(({ app, state }) => app === name && state === "running")))];

const COLUMNS = [
  ["App", "name", nameCell],
  stateColumn,
  ["Workers", "n workers", (app) => (app.type === "static" || !app.sum.wanted ? "–" : `${app.sum.online}/${app.sum.wanted}`)],
  ["Last 24 hours", "hours", hoursCell],
  ["Requests today", "n", tallyCell("today")],
  ["Last 7 days", "n", tallyCell("week")],
  ["CPU", "n cpu", (app) => (isProgram(app) && app.running ? percent(app.sum.cpu) : "–")],
  ["Memory", "n", (app) => (isProgram(app) && app.running ? bytes(app.sum.memory) : "–")],
  ["", "acts", actionCell],
];

export async function overview(root) {
  const machine = rights.isLimited ? { nodes: [heading("Your apps")], draw() {} } : server();
  const trouble = attention();
  const traffic = polled(() => "/traffic", TRAFFIC_MS);
  const summary = h("p.summary");
  const search = searchInput("Find an app");
  const table = grid("Apps", "apps", COLUMNS, (app) => app.name);
  const none = h("div.empty", { hidden: true });
  const installations = grid("Unfinished installations", "installations", INSTALLATION_COLUMNS, (build) => build.app);
  const unfinished = h("section", h("h2", "Unfinished installations"), installations.node);
  const recent = feed(() => ({ limit: 8 }));
  const terms = termsNotice();
  root.append(...machine.nodes,
    h("section", { "aria-label": "Apps" },
      h("div.heading", h("h2", "Apps"), summary, h("div.actions", search, h("a.btn.primary.changes", { href: "#/add" }, icon("plus"), "Add app"))),
      table.node, none),
    ...trouble.nodes, terms.node,
    unfinished,
    h("section", { "aria-label": "History" },
      h("div.heading", h("h2", "History"), h("a.more", { href: "#/events" }, "See all")),
      recent.node));
  search.addEventListener("input", draw);
  function draw() {
    const allApps = sorted();
    const query = search.value.trim().toLowerCase();
    const totals = new Map(traffic.get(apps.size)?.apps.map((site) => [site.app, site]));
    const found = allApps
      .filter((app) => !query || app.name.toLowerCase().includes(query)
        || app.urls.some((url) => url.includes(query)) || app.state.includes(query));
    for (const app of found) app.traffic = isSite(app) ? totals.get(app.name) : undefined;
    table.update(grouped(found));
    installations.update(builds.filter(({ app }) => !apps.has(app)));
    show(unfinished, !installations.node.hidden);
    show(none, !found.length);
    text(none, !link.loaded ? "Loading …" : query ? `No app matches ${query}.`
      : rights.isLimited ? "You don't have access to any apps. Ask the server's administrator." : "No apps yet.");
    const online = allApps.filter((app) => ["online", "scheduled"].includes(shownState(app))).length;
    const asleep = allApps.filter((app) => app.state === "asleep").length;
    const stopped = allApps.filter((app) => !app.running).length;
    const total = allApps.reduce((sum, app) => sum + app.requestsPerSecond, 0);
    text(summary, allApps.length ? `${count(allApps.length, "app")}, ${online} online${asleep ? `, ${asleep} asleep` : ""}${stopped ? `, ${stopped} stopped` : ""}; ${number(total)} requests/s` : "");
    for (const part of [machine, trouble, terms, recent]) part.draw();
  }
  // Don't let the figures push the list down, but don't wait for a server that is slow either.
  await Promise.race([machine.ready, new Promise((resolve) => { setTimeout(resolve, 200); })]);
  return { title: "Apps", draw };
}
