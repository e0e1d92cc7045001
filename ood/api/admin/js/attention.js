// ood's list of problems, with their remedies and silencing, and remarks on apps that are no problems.

import { request, rights } from "./api.js";
import { List, attribute, h, icon, rendered, show, text } from "./dom.js";
import { ago, appLink, count, dateTime, onMachine } from "./format.js";
import { apps, problems, sorted } from "./live.js";
import { remedyView } from "./remedies.js";
import { forRole } from "./role-text.js";
import { button, dialog, field, showError, toast } from "./ui.js";

const SHOWN_AT_FIRST = 5;
const SILENCES = [[3600, "1 hour"], [4 * 3600, "4 hours"], [86400, "1 day"], [7 * 86400, "1 week"], [30 * 86400, "30 days"]];
/** Where to look by kind of problem: a view, or a tab of the app. */
const PLACES = {
  crash: ["See why", "deaths"], upstream: ["See its servers", "workers"], hole: ["See vulnerabilities", "releases"],
  flood: ["See its traffic", "deaths"],
  route: ["See why", "deaths"], leak: ["See why", "deaths"], regression: ["See its deployments", "releases"],
  task: ["See its jobs", "jobs"], backup: ["See backups", "#/backups"], certificate: ["See certificates", "#/certificates"],
  balancer: ["See the load balancer", "#/services"], cluster: ["See the cluster", "#/machines"], machine: ["See the cluster", "#/machines"],
};

function placeOf({ kind, command, apps: affected }) {
  if (!PLACES[kind] && command.startsWith("ood log ")) return [];
  const [label, place] = PLACES[kind] ?? ["See the log", "log"];
  if (place.startsWith("#")) return rights.isLimited ? [] : [label, place];
  return affected.length === 1 ? [label, appLink(affected[0], place)] : [];
}

const silencePath = (id) => `/problems/${encodeURIComponent(id)}/silence`;

function silence({ id, cause }) {
  const time = field("seconds", "Silence for", h("select", SILENCES.map(([value, label]) => h("option", { value }, label))),
    "The problem stays listed, but no notifications are sent for it.");
  dialog({
    title: "Silence this problem?", ok: "Silence", body: h("p", cause), fields: [time],
    submit: async () => {
      await request("PUT", silencePath(id), { seconds: Number(time.control.value) });
      toast("Silenced");
    },
  });
}

/** A link that is hidden on the page that it leads to. */
function setLink(node, label, href) {
  text(node, label ?? "");
  attribute(node, "href", href);
  show(node, href && !location.hash.startsWith(href));
}

const commandRemedy = () => rendered((command) => remedyView({ command }));

/** Return a problem's command, unless it only shows what the row's link leads to. */
function commandOf(problem) {
  const { kind, subject, command, codes } = problem;
  if (codes?.includes("renewable")) return oodCommand("cert", "renew", subject);
  const isView = /^ood (why|log|status|traffic|audit|cert show|lb show-servers) \S+$|^ood cluster$/.test(command);
  return isView && PLACES[kind] && placeOf(problem).length ? "" : command;
}

function problemRow(first) {
  let problem = first;
  const cause = h("p"), since = h("small"), look = h("a.more");
  const remedy = commandRemedy();
  const toggle = button("", () => (problem.silencedUntil ? request("DELETE", silencePath(problem.id)).catch(showError) : silence(problem)), { class: "btn changes" });
  const node = h("li", h("span.pic", icon("warning")), h("div.grow", cause, remedy.node, since), h("div.actions", look, toggle));
  return {
    node,
    update(latest) {
      problem = latest;
      attribute(node, "class", problem.silencedUntil ? "silenced" : null);
      text(cause, forRole(problem.cause));
      remedy.update(commandOf(problem));
      text(since, `Began ${ago(problem.since)}${onMachine(problem)}${problem.silencedUntil ? ` · silenced until ${dateTime(problem.silencedUntil)}` : ""}`);
      text(toggle, problem.silencedUntil ? "Unsilence" : "Silence");
      setLink(look, ...placeOf(problem));
    },
  };
}

const oodCommand = (...words) => `ood ${words.map((word) => (/^[\w.,/-]+$/.test(word) ? word : `'${word.replaceAll("'", `'"'"'`)}'`)).join(" ")}`;

/** Return remarks on an app, each as `[message, link text, tab, command]`. */
function remarksOf(app) {
  const found = [];
  for (const { cause, urgent, kind, command } of app.findings ?? []) if (!urgent) found.push(kind === "intrusion" ? [cause, "View app", ""] : [cause, ...PLACES.hole, command]);
  // Closed ports need no action.
  for (const { text: advice, key, value, code, summary } of app.advice ?? []) {
    if (code === "no_password") found.push([summary ?? advice, "Set a password", "settings"]);
    else if (key && key !== "openPorts") found.push([`${advice}: set ${key}`, "See all settings", "all", oodCommand("config", "-a", app.name, "-s", key, value || "VALUE")]);
  }
  if (app.pendingRestart) found.push(["restart it to apply its changed settings", "View app", "", oodCommand("restart", app.name)]);
  if (app.maintenance) found.push(["in maintenance: visitors get 503", "View app", ""]);
  return found;
}

/** Merge equal remarks on several apps. */
function remarks(ofApps) {
  const found = new Map();
  for (const app of ofApps) {
    for (const [message, label, tab, command] of remarksOf(app)) {
      if (found.has(message)) found.get(message).others += 1;
      else found.set(message, { name: app.name, others: 0, message, label, tab, command });
    }
  }
  return [...found.values()];
}

function remarkRow(withName) {
  const line = h("span.grow"), look = h("a.more"), remedy = commandRemedy();
  return {
    node: h("li", h("span.pic.warn", icon("warning")), line, remedy.node, look),
    update({ name, others, message, label, tab, command }) {
      text(line, withName ? `${name}${others ? ` and ${count(others, "other app")}` : ""}: ${forRole(message)}` : forRole(message));
      remedy.update(!others && command);
      setLink(look, label, (others || !command) && appLink(name, tab));
    },
  };
}

/** A card with the first items of a list, and a button for the rest. */
function card(label, kind, listKind, makeRow) {
  const title = h("h2", label), list = h(`ul.${listKind}`), rows = new List(list, makeRow);
  let all = false;
  const more = button("", () => { all = true; }, { class: "btn small" });
  const node = h(`section.card.${kind}`, { "aria-label": label, hidden: true }, title, list, more);
  return {
    node,
    title,
    update(items, keyOf) {
      show(node, items.length);
      rows.update(all ? items : items.slice(0, SHOWN_AT_FIRST), keyOf);
      text(more, `Show all ${items.length}`);
      show(more, !all && items.length > SHOWN_AT_FIRST);
    },
  };
}

/** What needs attention: about the app `name`, or about everything. */
export function attention(name) {
  const trouble = card("Problems", "notice.trouble", "problems", problemRow);
  const notes = card("Good to know", "notice", "alerts", () => remarkRow(!name));
  return {
    nodes: [trouble.node, notes.node],
    draw() {
      const own = problems.filter((problem) => !name || problem.apps.includes(name));
      const open = own.filter((problem) => !problem.silencedUntil);
      text(trouble.title, open.length ? count(open.length, "problem") : count(own.length, "silenced problem"));
      trouble.node.classList.toggle("calm", !open.length);
      trouble.update([...open, ...own.filter((problem) => problem.silencedUntil)], (problem) => `${problem.machine} ${problem.id}`);
      notes.update(remarks(name ? [apps.get(name)] : sorted()), ({ message }) => message);
    },
  };
}
