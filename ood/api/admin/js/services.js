// The Load balancer view: the L4 balancer's services and their servers.

import { request } from "./api.js";
import { withChanges } from "./changes.js";
import { dialog } from "./dialog.js";
import { List, h, show, text } from "./dom.js";
import { apps, isSite } from "./live.js";
import { button, customCell, empty, errorText, field, grid, heading, stateCell, textInput, toast } from "./ui.js";

const POLL_MS = 3000;
const FORWARDERS = { g: "routed", i: "tunnel", m: "NAT", r: "relayed" };
const SCHEDULERS = { wlc: "the least busy server", wrr: "each server in turn", sh: "the same server for each client address", fo: "the first server that is up" };
const CHECKS = { "": "none", tcp: "TCP connection", http: "HTTP request", https: "HTTPS request" };

const NONE = "No load-balanced services yet. A service passes the TCP or UDP connections to one address on to several servers. Apps don't need one.";

const path = (id, ...rest) => ["/services", encodeURIComponent(id), ...rest].join("/");
const numberInput = (value, min = 1, max = 65535) => h("input", { type: "number", min, max, value });
const options = (labels) => h("select", Object.entries(labels).map(([value, label]) => h("option", { value }, label)));

/**
 * Return a service's form fields, and a function that reads their values.
 *
 * Details without a field are preserved, such as a check's options unless its type is changed.
 */
function serviceFields(current = { scheduler: "wlc" }) {
  const checkType = current.check ? current.check.type ?? "tcp" : "";
  const host = field("host", "Address", textInput("203.0.113.10"), "An address of this server; 0.0.0.0 means all of them.");
  const port = field("port", "Port", numberInput(current.port ?? ""));
  const scheduler = field("scheduler", "Connections go to", options({ [current.scheduler]: current.scheduler, ...SCHEDULERS }));
  const check = field("check", "Health check", options({ [checkType]: checkType, ...CHECKS }));
  host.control.value = current.host ?? "";
  scheduler.control.value = current.scheduler;
  check.control.value = checkType;
  const values = () => {
    const address = current.type === "fwmark" ? {} : { host: host.control.value.trim(), port: Number(port.control.value) };
    const type = check.control.value;
    const same = type === checkType ? current.check : type && { type };
    return { ...address, scheduler: scheduler.control.value, ...(same ? { check: same } : {}) };
  };
  return { fields: current.type === "fwmark" ? [scheduler, check] : [host, port, scheduler, check], values };
}

function addService(load) {
  const type = field("type", "Protocol", options({ tcp: "TCP", udp: "UDP" }));
  const { fields, values } = serviceFields();
  dialog({
    title: "Add a service", ok: "Add", fields: [type, ...fields],
    submit: async () => {
      const { id } = await request("POST", "/services", { type: type.control.value, ...values() });
      toast(`${id} added`);
      load();
    },
  });
}

async function changeService(id, load) {
  const opened = await request("GET", path(id));
  const { fields, values } = serviceFields(opened);
  const before = values();
  dialog({
    title: `Change ${id}`, ok: "Change", fields,
    submit: async () => {
      const changed = await request("PUT", path(id), withChanges(await request("GET", path(id)), opened, before, values()));
      toast(`${changed.id} changed`);
      load();
    },
  });
}

function addServer(id, load) {
  const sites = [...apps.values()].filter((app) => isSite(app) && app.port).map((app) => app.name).sort();
  const app = field("app", "Server", h("select", h("option", { value: "" }, "another server"), sites.map((name) => h("option", name))));
  const host = field("host", "Address", textInput("10.0.0.11"));
  const port = field("port", "Port", numberInput(""));
  const weight = field("weight", "Weight", numberInput(1, 0), "Its share of the connections; 0 gets no new ones.");
  app.control.addEventListener("input", () => { for (const item of [host, port]) show(item.node, !app.control.value); });
  dialog({
    title: `Add a server to ${id}`, ok: "Add", fields: [app, host, port, weight],
    submit: async () => {
      const where = app.control.value ? { app: app.control.value } : { host: host.control.value.trim(), port: Number(port.control.value) };
      await request("POST", path(id, "servers"), { ...where, weight: Number(weight.control.value) });
      toast("Server added");
      load();
    },
  });
}

function confirmRemove(title, where, load) {
  dialog({
    title: `Remove ${title}?`, ok: "Remove", tone: "danger", body: h("p", "It gets no new connections."),
    submit: async () => {
      await request("DELETE", where);
      toast(`${title} removed`);
      load();
    },
  });
}

const rowActions = (id, load) => customCell((server) => {
  const name = server.app || `${server.host}:${server.port}`;
  const where = path(id, "servers", encodeURIComponent(server.id));
  let current = server;
  const editWeight = button("Weight", () => {
    const weight = field("weight", "Weight", numberInput(current.weight, 0), "Its share of the connections; 0 gets no new ones.");
    const opened = current;
    dialog({ title: `Weight of ${name}`, ok: "Change", fields: [weight], submit: async () => {
      const edited = withChanges(await request("GET", where), opened, { weight: opened.weight }, { weight: Number(weight.control.value) });
      const { app, host, port, forwarder, upper_threshold, lower_threshold } = edited;
      const address = app ? { app } : { host, port };
      await request("PUT", where, { ...address, forwarder, upper_threshold, lower_threshold, weight: edited.weight });
      load();
    } });
  }, { "aria-label": `Weight of ${name}` });
  const remove = button("Remove", () => confirmRemove(name, where, load), { class: "btn danger", "aria-label": `Remove ${name}` });
  return [[editWeight, remove], (item) => { current = item; }];
});

const total = (key) => (item) => item.statistics?.[key] ?? "–";
const SERVER_COLUMNS = [
  ["Server", "name", (item) => item.app || `${item.host}:${item.port}`],
  ["State", "", stateCell((item) => (item.statistics?.up === false ? "down" : item.statistics?.applied ? "online" : "stopped"),
    (item) => (item.statistics?.up === false ? item.statistics.check : ""))],
  ["Forwarding", "optional", (item) => FORWARDERS[item.forwarder] ?? item.forwarder],
  ["Weight", "n", (item) => item.weight],
  ["Active", "n", total("active")],
  ["Idle", "n optional", total("inactive")],
  ["Connections", "n", total("connections")],
];

const service = (load) => ({ id }) => {
  const servers = grid(`Servers of ${id}`, "", [...SERVER_COLUMNS, ["", "acts", rowActions(id, load)]], (item) => item.id);
  const facts = h("p.doc");
  const none = empty("No servers yet.");
  return {
    node: h("section.stack", h("div.heading", h("h2", id), h("div.actions",
      button("Add server", () => addServer(id, load), { "aria-label": `Add a server to ${id}` }),
      button("Change", () => changeService(id, load), { "aria-label": `Change ${id}` }),
      button("Remove", () => confirmRemove(id, path(id), load), { class: "btn danger", "aria-label": `Remove ${id}` }))), facts, servers.node, none),
    update(item) {
      const where = item.type === "fwmark" ? `mark ${item.mark}` : `${item.host}:${item.port}`;
      text(facts, [`${item.type.toUpperCase()} ${where}`, `connections go to ${SCHEDULERS[item.scheduler] ?? `a server chosen by ${item.scheduler}`}`,
        item.persistence && `clients keep their server for ${item.persistence} s`,
        item.check && `${item.check.type ?? "tcp"} check every ${item.check.interval ?? 5} s`].filter(Boolean).join(" · "));
      servers.update(item.servers);
      show(none, !item.servers.length);
    },
  };
};

export async function servicesView(root) {
  const list = h("div.stack");
  const none = empty(NONE);
  root.append(heading("Load balancer", button("Add service", () => addService(load), { class: "btn primary", picture: "plus" })), list, none);
  const rows = new List(list, service(load));
  let timer = 0;
  let closed = false;
  async function load() {
    try {
      const services = await request("GET", "/services?statistics=true");
      rows.update(services, (item) => item.id);
      text(none, NONE);
      show(none, !services.length);
    } catch (problem) {
      // Keep showing the last known state.
      text(none, errorText(problem));
      show(none, true);
    }
    clearTimeout(timer);
    if (!closed) timer = setTimeout(load, POLL_MS);
  }
  await load();
  return {
    title: "Load balancer",
    close() {
      closed = true;
      clearTimeout(timer);
    },
  };
}
