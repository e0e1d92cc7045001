// An app's Overview tab: charts and facts.

import { appPath, request } from "./api.js";
import { LIVE, chart } from "./charts.js";
import { h, show, text } from "./dom.js";
import { feed } from "./events.js";
import { bytes, databaseName, dateTime, day, duration, ms, number, percent } from "./format.js";
import { isProgram, isSite, redraw, series } from "./live.js";
import { logLink } from "./overview.js";
import { showError } from "./ui.js";

const CHARTS = [
  ["Requests per second", [["", "one"]], number, 1, ["requests"]],
  ["Latency", [["p95", "two"], ["p50", "one"]], ms, 5, ["p95", "p50"]],
  ["Errors per second", [["", "bad"]], number, 1, ["errors"]],
  ["CPU", [["", "one"]], percent, 5, ["cpu"]],
  ["Memory", [["", "one"]], bytes, 2 ** 20 * 10, ["memory"], 2 ** 20],
  ["Event loop lag", [["", "two"]], ms, 10, ["lag"]],
];
const PROCESS_METRICS = new Set(["cpu", "memory"]);

/** Whether a metric applies to this type of app. */
const measured = (app, kind) => (PROCESS_METRICS.has(kind) ? isProgram(app) : kind === "lag" ? app.type === "node" : isSite(app));

const lastRun = (run) => (run ? `${run.outcome}, ${dateTime(run.started)}, ${run.durationMs < 10000 ? ms(run.durationMs) : duration(run.durationMs)}` : "");
/** The field of the history API for each series. */
const HISTORY_FIELDS = { requests: "requestsPerSecond", p50: "latencyP50Ms", p95: "latencyP95Ms", errors: "errorsPerSecond",
  cpu: "cpuPercent", memory: "memoryBytes" };
const PERIODS = [["", "Last 5 minutes"], [3, "Last 3 hours"], [24, "Last day"], [7 * 24, "Last week"], [31 * 24, "Last month"]];
const RELOAD_MS = 60_000;

/** Load an app's history: `range` for the charts, and `series(kind)`. */
async function loadHistory(name, hours) {
  const { stepSeconds: step, points } = await request("GET", `${appPath(name, "history")}?hours=${hours}`);
  const samples = Math.ceil((hours * 3600) / step) + 1;
  const last = Math.floor(Date.now() / 1000 / step) * step;
  const at = new Map(points.map((item) => [item.time, item]));
  const time = (age) => (last - age * step) * 1000;
  const ago = (age) => dateTime(time(age));
  return {
    range: { samples, from: ago(samples - 1), ago, time: (age) => time(age) + step * 1000, description: "this period" },
    series: (kind) => (age) => at.get(last - age * step)?.[HISTORY_FIELDS[kind]] ?? NaN,
  };
}

/** The time range selector and its data. The last five minutes come from the page's own samples. */
function period(name) {
  const now = { range: LIVE, series: (kind) => series(name, kind) };
  const choice = h("select", { "aria-label": "Time range" }, PERIODS.map(([value, label]) => h("option", { value }, label)));
  let shown = now;
  let loaded = 0;
  async function load() {
    const hours = choice.value;
    loaded = performance.now();
    try {
      const found = hours ? await loadHistory(name, hours) : now;
      if (hours === choice.value) shown = found;
    } catch (problem) {
      showError(problem);
    }
    redraw();
  }
  choice.addEventListener("change", load);
  return {
    node: choice,
    get shown() {
      if (choice.value && performance.now() - loaded > RELOAD_MS) load();
      return shown;
    },
  };
}

const NO_CERTIFICATE = {
  terms: "no certificate yet: the CA's terms are not accepted",
  pending: "no certificate yet: it is being obtained",
  failed: "no certificate: it can't be obtained",
};

function https(certificate) {
  if (!certificate || certificate.state === "none") return "";
  const until = certificate.notAfter ? `, until ${day(certificate.notAfter)}` : "";
  return `${NO_CERTIFICATE[certificate.state] ?? certificate.state}${until}`;
}

export function overviewTab(root, name) {
  const charts = CHARTS.map(([title, lines, format, minimum, kinds, unit]) => ({ ...chart(title, lines, format, minimum, unit, (at) => { location.hash = logLink(name, at); }), kinds }));
  const urls = h("dd.urls");
  let known = "";
  const values = Object.fromEntries(["Machines", "Directory", "Port", "User", "Schedule", "Next run", "Last run", "Databases", "HTTPS", "Proxied because of"].map((label) => [label, h("dd")]));
  const pairs = Object.entries(values).map(([label, node]) => h("div", h("dt", label), node));
  let databases = "";
  request("GET", "/databases").then((known) => {
    databases = known.databases.filter(({ app }) => app === name).map(databaseName).join(", ");
    redraw();
  }, showError);
  const last = feed({ limit: 8, filter: (event) => event.app === name && event.kind !== "worker" });
  const time = period(name);
  root.append(
    h("div.heading", h("h2", "Traffic and resources"), h("small", "Click a chart to see the log at that time."), h("div.actions", time.node)),
    h("div.charts", charts.map((item) => item.node)),
    h("div.halves", {},
      h("section", h("h2", "About"), h("dl.card.facts", h("div", h("dt", "Addresses"), urls), pairs)),
      h("section", h("h2", "Recent events"), last.node)));
  return {
    draw(app) {
      const { range, series: seriesOf } = time.shown;
      for (const item of charts) {
        const known = range === LIVE || item.kinds[0] in HISTORY_FIELDS;
        const visible = known && measured(app, item.kinds[0]);
        show(item.node, visible);
        if (visible) item.update(range, ...item.kinds.map(seriesOf));
      }
      const joined = app.urls.join(" ");
      if (joined !== known || !urls.firstChild) {
        known = joined;
        urls.replaceChildren(...app.urls.map((url) => h("a", { href: url, target: "_blank", rel: "noopener noreferrer" }, url)));
        if (!joined) urls.append("–");
      }
      const facts = { Machines: app.machines?.map(({ name, online, wanted, state }) => `${name} ${wanted ? `${online}/${wanted}` : state}`).join(", "), Directory: app.cwd, Port: app.type === "node" ? app.port : "", User: app.user, HTTPS: https(app.certificate),
        Schedule: app.job?.schedule, "Next run": app.job?.nextRun && dateTime(app.job.nextRun), "Last run": lastRun(app.job?.lastRun), Databases: databases,
        "Proxied because of": app.proxiedBecause.join(", ") };
      for (const [label, node] of Object.entries(values)) {
        text(node, facts[label]);
        show(node.parentNode, facts[label]);
      }
      last.draw();
    },
  };
}
