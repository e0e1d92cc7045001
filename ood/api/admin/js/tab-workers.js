// The Workers page: an app's workers, or its upstream servers.

import { scale, work } from "./actions.js";
import { appPath, request } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { bytes, duration, ms, number, percent } from "./format.js";
import { cluster, hasWorkers } from "./live.js";
import { ariaDisable, button, empty, field, grid, iconButton, stateCell, toast } from "./ui.js";

const WAYS = { guard: "directly", cluster: "through the Node.js cluster module", port: "on its port" };
const STATE = ["State", "", stateCell((row) => row.state, (row) => row.reason)];
const WORKER_COLUMNS = [
  ["Worker", "n", (row) => row.instance],
  STATE,
  ["PID", "n optional", (row) => row.pid ?? "–"],
  ["Uptime", "n", (row) => (row.pid ? duration(Date.now() - row.since) : "–")],
  ["Crashes", "n optional", (row) => row.restarts],
  ["CPU", "n", (row) => percent(row.cpuPercent)],
  ["Memory", "n", (row) => bytes(row.memoryBytes)],
  ["Requests/s", "n", (row) => number(row.requestsPerSecond)],
  ["Errors/s", "n", (row) => number(row.errorsPerSecond)],
  ["Typical time", "n optional", (row) => ms(row.latencyP50Ms)],
  ["Slowest 5 %", "n", (row) => ms(row.latencyP95Ms)],
  ["Blocked for", "n", (row) => ms(row.loopLagMs)],
  ["Gets requests", "optional", (row) => WAYS[row.via] ?? "–"],
];
const UPSTREAM_COLUMNS = [
  ["Server", "name", (row) => row.address],
  STATE,
  ["Weight", "n", (row) => (row.backup ? "backup" : row.weight)],
  ["Open requests", "n", (row) => row.busy],
  ["Requests", "n", (row) => row.requests],
  ["Failures", "n", (row) => row.failures],
];

const SIGNALS = ["SIGUSR2", "SIGUSR1", "SIGHUP", "SIGWINCH", "SIGTTIN", "SIGTTOU"];

function signal(name) {
  const choice = field("signal", "Signal", h("select", SIGNALS.map((value) => h("option", value))), "The effect depends on the app: many reopen their log files or reload their configuration.");
  dialog({
    title: `Send a signal to ${name}`, ok: "Send", fields: [choice],
    submit: async () => {
      await request("POST", appPath(name, "signal"), { signal: choice.control.value });
      toast(`${choice.control.value} sent to ${name}`);
    },
  });
}

/** Buttons that change the number of workers per machine. */
function scaler(name) {
  const amount = h("b");
  const fewer = iconButton("minus", "Remove a worker", () => scale(name, "-1"));
  const more = iconButton("plus", "Add a worker", () => scale(name, "+1"));
  const node = h("div.scaler", { role: "group", "aria-label": "Number of workers" }, fewer, amount, more);
  return {
    node,
    draw(app) {
      const wanted = Math.max(...(app.machines ?? [app]).map((item) => item.wanted));
      // The number of workers is unknown while the app is stopped.
      show(node, hasWorkers(app) && app.running);
      text(amount, wanted);
      for (const item of [fewer, more]) ariaDisable(item, work.has(name));
      fewer.disabled = wanted < 2;
    },
  };
}

export function workersTab(root, name) {
  const columns = cluster.machines.length ? [["Server", "name", (row) => row.machine], ...WORKER_COLUMNS] : WORKER_COLUMNS;
  const workers = grid("Workers", "", columns, (row) => `${row.machine} ${row.instance} ${row.pid}`);
  const upstreams = grid("Servers", "", UPSTREAM_COLUMNS, (row) => row.address);
  const none = empty();
  const send = button("Send a signal", () => signal(name), { class: "btn changes" });
  const title = h("h2"), size = scaler(name);
  root.append(h("div.heading", title, h("div.actions", send, size.node)), workers.node, upstreams.node, none);
  return {
    draw(app) {
      workers.update(app.workers);
      upstreams.update(app.upstreams);
      text(none, app.running ? "No workers are running." : "The app is stopped.");
      text(title, app.type === "proxy" ? "Servers" : "Workers");
      size.draw(app);
      show(send, app.workers.length);
      show(none, !app.workers.length && !app.upstreams.length);
    },
  };
}
