// An app's Overview tab: its findings and summary, then traffic, charts and details.

import { appPath, request, rights } from "./api.js";
import { appCharts, deploymentMarks, rollbackMarks, storedRange, storedSeries } from "./app-charts.js";
import { appSummary } from "./app-summary.js";
import { attention, unlisted } from "./attention.js";
import { diagnosisCard } from "./diagnoses.js";
import { h, rendered, show, text } from "./dom.js";
import { showLoadError } from "./failures.js";
import { appLink, databaseName, percent, whole } from "./format.js";
import { SAMPLES, apps, builds as runningBuilds, isProgram, isSite, link, originalOf, polled, redraw, series, sorted } from "./live.js";
import { logLink, nameCell, siteUrls, stateColumn } from "./overview.js";
import { serverLoss } from "./storage.js";
import { factRows, grid } from "./ui.js";

/** A chart's time range: the number of samples, and their labels and times. */
const LIVE = { samples: SAMPLES, from: "5 min ago", ago: (age) => `${age} s ago`, time: (age) => Date.now() - age * 1000, description: "the last five minutes" };
const PROCESS_METRICS = new Set(["cpu", "memory"]);

/** Whether a metric applies to this type of app. */
const measured = (app, kind) => (PROCESS_METRICS.has(kind) ? isProgram(app) : isSite(app));

const PERIODS = [["", "Last 5 minutes"], [3, "Last 3 hours"], [24, "Last day"], [7 * 24, "Last week"], [31 * 24, "Last month"]];
const RELOAD_MS = 60_000;
const TRAFFIC_MS = 5_000;

/** The last five minutes: the page's own samples, and before them the stored minutes. */
function liveRange(name, history) {
  const now = Date.now() / 1000;
  const stored = history && storedSeries(history, (age) => now - age);
  const sampled = series(name, "requests");
  return {
    range: LIVE,
    series(kind) {
      const own = series(name, kind), before = stored?.(kind);
      return (age) => (before && Number.isNaN(sampled(age)) ? before(age) : own(age));
    },
  };
}

/** Return the shortest period that shows the latest mark, but at most a day. */
function periodWith([latest]) {
  const seconds = latest ? (Date.now() - latest.time) / 1000 : 0;
  return seconds < SAMPLES ? "" : seconds < 3 * 3600 ? 3 : 24;
}

/** The time range selector, and `shown()`, which returns the range and its series. */
function period(name, initial) {
  const choice = h("select", { "aria-label": "Time range" }, PERIODS.map(([value, label]) => h("option", { value, selected: value === initial }, label)));
  const load = () => polled(() => `${appPath(name, "history")}?hours=${choice.value || 1}`, RELOAD_MS);
  let history = load();
  choice.addEventListener("change", () => { history = load(); });
  return {
    node: choice,
    ready: history.ready,
    shown() {
      const found = history.get();
      return choice.value && found ? storedRange(choice.value, found) : liveRange(name, found);
    },
  };
}

const FAILING_COLUMNS = [
  ["Path", "name path", (row) => row.path],
  ["Status", "n", (row) => row.status],
  ["Today", "n", (row) => whole(row.today)],
  ["Last 7 days", "n", (row) => whole(row.week)],
];

function errorShare({ requests, errors }) {
  if (!errors) return "no request has failed";
  const share = (100 * errors) / requests;
  return `${share < 0.1 ? "under 0.1 %" : percent(share)} of the requests`;
}

/** Requests and errors of today and of the week, and the paths that fail most. */
function requestTotals(name) {
  const source = polled(() => appPath(name, "traffic"), TRAFFIC_MS);
  const figures = [["today", " today", "since midnight, server time"], ["week", ", 7 days", "today and the six days before"]].flatMap(([key, when, span]) =>
    [[`Requests${when}`, key, "requests", () => span], [`Errors${when}`, key, "errors", errorShare]])
    .map(([label, key, kind, explain]) => ({ label, key, kind, explain, value: h("p"), detail: h("small") }));
  const table = grid("Paths that fail most", "failing", FAILING_COLUMNS, (row) => `${row.status} ${row.path}`);
  const failing = h("section.stack", { hidden: true }, h("div.heading", h("h2", "Paths that fail most"), h("small", "Responses with a status of 500 or more.")), table.node);
  const node = h("ul.tiles", figures.map(({ label, value, detail }) => h("li.card.tile", h("h3", label), value, detail)));
  return {
    node,
    failing,
    ready: source.ready,
    draw(app) {
      const traffic = isSite(app) && source.get();
      show(node, traffic);
      if (!traffic) return;
      for (const { key, kind, explain, value, detail } of figures) {
        text(value, whole(traffic[key][kind]));
        value.classList.toggle("bad", kind === "errors" && traffic[key].errors > 0);
        text(detail, explain(traffic[key]));
      }
      table.update(traffic.failingPaths);
      show(failing, traffic.failingPaths.length);
    },
  };
}

const detailsOf = (app, release) => ({
  [release?.commit ? "Repository" : "Source"]: release?.source,
  Release: app.release,
  Type: app.type !== "node" && app.type,
  "Node.js": app.node,
  Servers: app.machines?.map(({ name, online, wanted, state }) => `${name} ${wanted ? `${online}/${wanted}` : state}`).join(", "),
  Directory: app.cwd,
  Port: app.type === "node" && app.port,
  User: app.user,
  Schedule: app.job?.schedule,
  Requests: app.proxiedBecause.length > 0
    && `ood checks and forwards each one, because of the setting${app.proxiedBecause.length > 1 ? "s" : ""} ${app.proxiedBecause.map((key) => `"${key}"`).join(", ")}`,
});

function detailsView({ urls, ...facts }) {
  const links = urls.map((url) => h("a", { href: url, target: "_blank", rel: "noopener noreferrer" }, url));
  return h("dl.card.facts.details", factRows({ Addresses: urls.length > 0 && h("span.urls", links), ...facts }));
}

function cloneList(name) {
  const table = grid("Clones and previews", "", [["App", "name", nameCell], stateColumn], (app) => app.name);
  const node = h("section.stack", h("div.heading", h("h2", "Clones and previews"), h("a.more", { href: appLink(name, "clones") }, "See all")), table.node);
  return {
    node,
    draw() {
      const clones = sorted().filter((app) => originalOf(app) === name);
      show(node, clones.length);
      table.update(clones);
    },
  };
}

export async function overviewTab(root, name) {
  const charts = appCharts((at) => { location.hash = logLink(name, at); });
  const diagnostics = polled(() => appPath(name, "diagnostics"), TRAFFIC_MS);
  const [builds, releases, backups] = ["builds", "releases", "backup"].map((part) => polled(() => appPath(name, part), RELOAD_MS));
  const diagnoses = rendered((found) => diagnosisCard(found, h("a.more", { href: appLink(name, "deaths") }, "See details")));
  let databases = "";
  if (!rights.isLimited) request("GET", "/databases").then((known) => {
    databases = known.databases.filter(({ app }) => app === name).map(databaseName).join(", ");
    redraw();
  }, showLoadError);
  const findings = attention(name);
  const summary = appSummary(apps.get(name));
  const totals = requestTotals(name);
  const clones = cloneList(name);
  const details = rendered(detailsView);
  const history = polled(() => `/actions?${new URLSearchParams({ app: name })}`, RELOAD_MS);
  const marksAt = (revision, known) => [...deploymentMarks(builds.get(revision)?.builds, known), ...rollbackMarks(history.get(link.actions)?.actions)]
    .sort((a, b) => b.time - a.time);
  await Promise.all([builds.ready, history.ready]);
  const time = period(name, periodWith(marksAt()));
  const [problems, steps, remarks] = findings.nodes;
  root.append(
    problems, steps, summary.node, diagnoses.node, remarks,
    h("div.heading", h("h2", "Traffic and load"), h("small.optional", "Dashed lines are deployments. Click a chart to see the log at that time."), h("div.actions", time.node)),
    h("div.charts", charts.map((item) => item.node)),
    totals.node, totals.failing, clones.node,
    h("section.stack", h("h2", "Details"), details.node));
  await Promise.all([time, totals, summary, diagnostics, releases].map(({ ready }) => ready));
  return {
    draw(app) {
      const { range, series: seriesOf } = time.shown();
      const revision = `${app.release} ${runningBuilds.some((build) => build.app === name)}`;
      const known = releases.get(revision)?.releases;
      const release = known?.find(({ current }) => current);
      const marks = marksAt(revision, known);
      const backup = backups.get(link.actions)?.backup;
      diagnoses.update(unlisted(name, diagnostics.get()?.diagnoses));
      summary.draw(app, { release, backup });
      for (const part of [findings, totals, clones]) part.draw(app);
      for (const item of charts) {
        const visible = measured(app, item.kinds[0]);
        show(item.node, visible);
        if (visible) item.update({ ...range, marks }, ...item.kinds.map(seriesOf));
      }
      details.update({ urls: siteUrls(app), ...detailsOf(app, release), Databases: databases, "Losing its server costs": serverLoss(name, backup ?? {}) });
    },
  };
}
