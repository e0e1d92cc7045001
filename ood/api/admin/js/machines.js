// The Cluster view: members and floating IPs.

import { IS_PUBLIC, request, rights } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { showLoadError, tryAction } from "./failures.js";
import { bytes, dateTime, number, percent } from "./format.js";
import { apps, cluster } from "./live.js";
import { standbyLoss } from "./storage.js";
import { button, customCell, empty, field, grid, heading, stateCell, textInput, toast } from "./ui.js";

/** Add totals over the workers of all apps to a machine. */
function withWorkers(machine) {
  const workers = [...apps.values()].flatMap((app) => app.workers.filter((worker) => worker.machine === machine.name));
  const sum = (key) => workers.reduce((total, worker) => total + worker[key], 0);
  return { ...machine, cpu: sum("cpuPercent"), memory: sum("memoryBytes"), rate: sum("requestsPerSecond"), workers: workers.length };
}

/** Show a dash for witnesses, which run nothing, and for machines that don't respond. */
const ifRunning = (format) => (row) => (row.answers && !row.witness ? format(row) : "–");
const COLUMNS = [
  ["Server", "name", (row) => row.name],
  ["State", "", stateCell((row) => (row.answers ? "online" : "down"), (row) => (row.answers ? row.witness && "witness: votes only" : "not responding") || "")],
  ["Address", "", (row) => row.address],
  ["Workers", "n", ifRunning((row) => row.workers)],
  ["Requests/s", "n", ifRunning((row) => number(row.rate))],
  ["CPU", "n", ifRunning((row) => percent(row.cpu))],
  ["Memory", "n", ifRunning((row) => bytes(row.memory))],
  ["ood", "n optional", (row) => row.version],
];

/** Show the command that joins another machine to the cluster. */
async function invite() {
  await tryAction("Creating an invitation", async () => {
    const { host, token, expires } = await request("POST", "/cluster/invitations");
    dialog({
      title: "Add a server",
      body: h("div.stack", h("p", "Install ood on the new server, then run:"), h("pre.log.output", { tabindex: "0", role: "region", "aria-label": "Command" }, `sudo ood cluster join ${host} --token ${token}`),
        h("p.doc", `The token is valid for one server, until ${dateTime(expires)}.`)),
    });
  });
}

/** A Remove button with a confirmation dialog. */
const removeButton = (name, warning, path, done) => button("Remove", () => dialog({
  title: `Remove ${name}?`, ok: "Remove", tone: "danger", body: h("p", warning),
  submit: async () => {
    await request("DELETE", path);
    toast(`${name} removed`);
    done?.();
  },
}), { class: "btn danger", "aria-label": `Remove ${name}` });

const removeCell = customCell(({ name }) => {
  const remove = removeButton(name, "Do this only if the server is permanently gone. The other members continue without it.", `/cluster/machines/${encodeURIComponent(name)}`);
  return [[remove], (row) => show(remove, !row.answers)];
});

const ADDRESS_WARNING = `The address is taken down, so visitors who use it get no response.${IS_PUBLIC ? ` If ${location.hostname} points to it, you are locked out too.` : ""}`;

/** Floating IPs, which move to another machine when theirs fails. */
function addresses() {
  const table = grid("Floating IPs", "", [
    ["Address", "name", (row) => row.address],
    ["Server", "", (row) => row.machines.join(", ") || "none"],
    ["Problems", "", (row) => Object.entries(row.troubles).map(([name, { reason }]) => `${name}: ${reason}`).join("; ") || "–"],
    ["", "acts", customCell(({ address }) => [[removeButton(address, ADDRESS_WARNING,
      `/cluster/addresses/${encodeURIComponent(address)}`, load)], null])],
  ], (row) => row.address);
  const add = button("Add floating IP", () => {
    const address = field("address", "IP address", textInput("203.0.113.10"), "It must not belong to any server. It moves when the server that holds it fails.");
    dialog({ title: "Add a floating IP", ok: "Add", fields: [address], submit: async () => {
      await request("POST", "/cluster/addresses", { address: address.control.value.trim() });
      toast("Floating IP added");
      load();
    } });
  }, { class: "btn changes" });
  const node = h("section", { hidden: true }, h("div.heading", h("h2", "Floating IPs"), h("div.actions", add)), table.node);
  async function load() {
    try {
      table.update((await request("GET", "/cluster/addresses")).addresses);
      show(node, true);
    } catch (problem) {
      if (problem.status !== 404) showLoadError(problem);
    }
  }
  load();
  return node;
}

function outageText({ outage, standby }) {
  if (outage === "failover") return `fails over to ${standby}`;
  if (outage === "down") return standby ? `is down (${standby} can't take over)` : "is down";
  return "stays up";
}

function lossText({ outage, known, machine, databases, files, offSite, gap }) {
  const data = [...databases, ...(files.length ? ["files"] : [])].join(", ");
  if (outage === "failover") return standbyLoss(gap);
  if (!known) return `unknown: no report from ${machine}`;
  return data ? `${offSite ? `changes since ${dateTime(offSite)}` : "all data"} (${data})` : "nothing";
}

/** What the loss of a server would cost each app; reloaded when a server or a standby changes state. */
function risks() {
  const table = grid("Losing a server", "", [
    ["App", "name", (row) => row.app],
    ["Without", "", (row) => row.machine || "any server"],
    ["The app", "", outageText],
    ["And loses", "", lossText],
  ], (row) => `${row.app} ${row.machine}`);
  const node = h("section", { hidden: true }, h("div.heading", h("h2", "Losing a server")), table.node);
  let shown = "";
  async function refresh() {
    const state = JSON.stringify([cluster.machines.map((machine) => machine.answers),
      [...apps.values()].map((app) => [app.name, app.standby?.inSync, app.standby?.gap, app.machines?.map((machine) => machine.name)])]);
    if (state === shown || !rights.isAdmin || !cluster.machines.length || !cluster.majority) return;
    shown = state;
    try {
      const found = (await request("GET", "/cluster/risks")).risks;
      table.update(found);
      show(node, found.length > 0);
    } catch (problem) {
      showLoadError(problem);
    }
  }
  return { node, refresh };
}

export function machinesView(root) {
  const table = grid("Cluster", "", [...COLUMNS, ["", "acts", removeCell]], (row) => row.name);
  const none = empty();
  const costs = risks();
  root.append(heading("Cluster", button("Add server", invite, { class: "btn primary", picture: "plus" })), none, table.node, costs.node, addresses());
  return {
    title: "Cluster",
    draw() {
      table.update(cluster.machines.map(withWorkers));
      costs.refresh();
      const noMajority = cluster.machines.length && !cluster.majority;
      text(none, noMajority ? "The cluster has no quorum: apps with a standby stop, jobs wait and changes are refused." : "This server is not in a cluster.");
      show(none, noMajority || !cluster.machines.length);
    },
  };
}
