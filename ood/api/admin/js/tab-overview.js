// An app's Overview tab: its requests of today and of the week, charts and facts.

import { appPath, request, rights } from "./api.js";
import { appCharts, deploymentMarks, storedRange, storedSeries } from "./app-charts.js";
import { diagnosisCard } from "./diagnoses.js";
import { h, rendered, show, text } from "./dom.js";
import { feed } from "./events.js";
import { appLink, commitId, databaseName, dateTime, day, lastRun, percent, whole } from "./format.js";
import { SAMPLES, builds as runningBuilds, isProgram, isSite, polled, redraw, series } from "./live.js";
import { logLink, siteUrls } from "./overview.js";
import { storageView } from "./storage.js";
import { grid, showError } from "./ui.js";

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

/** The time range selector, and `shown()`, which returns the range and its series. */
function period(name) {
  const choice = h("select", { "aria-label": "Time range" }, PERIODS.map(([value, label]) => h("option", { value }, label)));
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
  const failing = h("section", h("div.heading", h("h2", "Paths that fail most"), h("small", "Responses with a status of 500 or more.")), table.node);
  const node = h("div.stack", h("ul.tiles", figures.map(({ label, value, detail }) => h("li.card.tile", h("h2", label), value, detail))), failing);
  return {
    node,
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

const NO_CERTIFICATE = {
  terms: "no certificate yet: the certificate authority's terms are not accepted",
  pending: "no certificate yet: it is being obtained",
  failed: "no certificate: it can't be obtained",
};

function https(certificate) {
  if (!certificate || certificate.state === "none") return "";
  const until = certificate.notAfter ? `, until ${day(certificate.notAfter)}` : "";
  return `${NO_CERTIFICATE[certificate.state] ?? certificate.state}${until}`;
}

function codeFacts({ node }, { source, commit } = {}) {
  return {
    [commit ? "Repository" : "Source"]: source,
    Commit: commit && `${commitId(commit)} ${commit.message} (${commit.author})`,
    "Node.js": node,
  };
}

export async function overviewTab(root, name) {
  const charts = appCharts((at) => { location.hash = logLink(name, at); });
  const diagnostics = polled(() => appPath(name, "diagnostics"), TRAFFIC_MS);
  const diagnoses = rendered((found) => diagnosisCard(found, h("a.more", { href: appLink(name, "deaths") }, "See details")));
  const builds = polled(() => appPath(name, "builds"), RELOAD_MS);
  const urls = h("dd.urls");
  let known = "";
  const values = Object.fromEntries(["Repository", "Source", "Commit", "Node.js", "Servers", "Directory", "Port", "User", "Schedule", "Next run", "Last run", "Databases", "Last good backup", "Losing its server costs", "HTTPS", "Requests pass through ood"].map((label) => [label, h("dd")]));
  const pairs = Object.entries(values).map(([label, node]) => h("div", h("dt", label), node));
  let databases = "";
  if (!rights.isLimited) request("GET", "/databases").then((known) => {
    databases = known.databases.filter(({ app }) => app === name).map(databaseName).join(", ");
    redraw();
  }, showError);
  const last = feed(() => ({ limit: 8, app: name }));
  const releases = polled(() => appPath(name, "releases"), RELOAD_MS);
  const time = period(name);
  const totals = requestTotals(name);
  const storage = storageView(name);
  root.append(
    diagnoses.node,
    totals.node,
    h("div.heading", h("h2", "Traffic and resources"), h("small", "Dashed lines are deployments. Click a chart to see the log at that time."), h("div.actions", time.node)),
    h("div.charts", charts.map((item) => item.node)),
    h("div.halves", {},
      h("section", h("h2", "About"), h("dl.card.facts", h("div", h("dt", "Addresses"), urls), pairs)),
      h("section", h("h2", "History"), last.node)),
    storage.node);
  await Promise.all([time.ready, totals.ready, last.ready, diagnostics.ready]);
  return {
    draw(app) {
      const { range, series: seriesOf } = time.shown();
      const isBuilding = runningBuilds.some((build) => build.app === name);
      const marks = deploymentMarks(builds.get(`${app.release} ${isBuilding}`)?.builds, releases.get(app.release)?.releases);
      diagnoses.update(diagnostics.get()?.diagnoses);
      totals.draw(app);
      for (const item of charts) {
        const visible = measured(app, item.kinds[0]);
        show(item.node, visible);
        if (visible) item.update({ ...range, marks }, ...item.kinds.map(seriesOf));
      }
      const joined = app.urls.join(" ");
      if (joined !== known || !urls.firstChild) {
        known = joined;
        urls.replaceChildren(...siteUrls(app).map((url) => h("a", { href: url, target: "_blank", rel: "noopener noreferrer" }, url)));
        if (!joined) urls.append("–");
      }
      const facts = { Servers: app.machines?.map(({ name, online, wanted, state }) => `${name} ${wanted ? `${online}/${wanted}` : state}`).join(", "), Directory: app.cwd, Port: app.type === "node" ? app.port : "", User: app.user, HTTPS: https(app.certificate),
        Schedule: app.job?.schedule, "Next run": app.job?.nextRun && dateTime(app.job.nextRun), "Last run": lastRun(app.job?.lastRun), Databases: databases,
        ...codeFacts(app, releases.get(app.release)?.releases.find(({ current }) => current)),
        "Last good backup": storage.lastBackup(),
        "Losing its server costs": storage.serverLoss(),
        "Requests pass through ood": app.proxiedBecause.length ? `to apply these settings: ${app.proxiedBecause.join(", ")}` : "" };
      for (const [label, node] of Object.entries(values)) {
        text(node, facts[label]);
        show(node.parentNode, facts[label]);
      }
      last.draw();
      storage.draw();
    },
  };
}
