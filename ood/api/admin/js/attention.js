// ood's list of problems and advice, with their remedies and silencing.

import { request } from "./api.js";
import { dialog } from "./dialog.js";
import { List, attribute, h, icon, rendered, show, text } from "./dom.js";
import { tryAction } from "./failures.js";
import { ago, count, dateTime, onMachine } from "./format.js";
import { advice, apps, problems } from "./live.js";
import { findingView } from "./remedies.js";
import { forRole } from "./role-text.js";
import { button, field, toast } from "./ui.js";

const SHOWN_AT_FIRST = 5;
const SILENCES = [[3600, "1 hour"], [4 * 3600, "4 hours"], [86400, "1 day"], [7 * 86400, "1 week"], [30 * 86400, "30 days"]];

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

function problemRow(first) {
  let problem = first;
  const finding = rendered(findingView), since = h("small");
  const unsilence = () => tryAction("Unsilencing", () => request("DELETE", silencePath(problem.id)));
  const toggle = button("", () => (problem.silencedUntil ? unsilence() : silence(problem)), { class: "btn changes" });
  const node = h("li", h("span.pic", icon("warning")), h("div.grow", finding.node, since), h("div.actions", toggle));
  return {
    node,
    update(latest) {
      const { cause, evidence, remedies, command, silencedUntil } = problem = latest;
      attribute(node, "class", silencedUntil ? "silenced" : null);
      // An older cluster member sends only the command.
      finding.update({ cause, evidence, remedies: remedies.length || !command ? remedies : [{ command }] });
      text(since, `Began ${ago(problem.since)}${onMachine(problem)}${silencedUntil ? ` · silenced until ${dateTime(silencedUntil)}` : ""}`);
      text(toggle, silencedUntil ? "Unsilence" : "Silence");
    },
  };
}

/** Return the advice for an app's page or the start page, as lists with one cause each, and each app once. */
function adviceGroups(name, areSteps) {
  // Most closed ports are meant to be, and the start page shows newer versions and the CA's terms elsewhere.
  const isForStartPage = ({ kind, subject }) => !["openPorts", "newer_version"].includes(kind) && !(kind === "certificate" && apps.get(subject)?.certificate?.needsTerms);
  const groups = new Map();
  for (const { cause, evidence, remedies, apps: about, isStep = false } of advice.filter(name ? (item) => item.apps.includes(name) : isForStartPage)) {
    if (isStep !== areSteps) continue;
    if (!groups.has(cause)) groups.set(cause, new Map());
    groups.get(cause).set(about.join(), { cause, evidence, remedies, names: name ? [name] : about });
  }
  return [...groups.values()].map((group) => [...group.values()]);
}

/** One line for a cause. Evidence and remedies that differ between its apps are folded. */
function groupView(group) {
  const [first, ...others] = new Set(group.flatMap(({ names }) => names));
  const cause = [first && `${first}${others.length ? ` and ${count(others.length, "other app")}` : ""}`, group[0].cause].filter(Boolean).join(": ");
  if (new Set(group.map(({ evidence, remedies }) => JSON.stringify([evidence, remedies]))).size === 1) return findingView({ ...group[0], cause });
  return h("details", h("summary", forRole(cause)), group.map((item) => findingView({ ...item, cause: item.names.join(", ") })));
}

function adviceRow() {
  const { node, update } = rendered(groupView);
  return { node: h("li", h("span.pic.warn", icon("warning")), h("div.grow", node)), update };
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

/** A list that takes one line until it is opened. */
function foldedCard(label) {
  const title = h("summary"), list = h("ul.alerts"), rows = new List(list, adviceRow);
  const node = h("section.card.notice.folded", { "aria-label": label, hidden: true }, h("details", title, list));
  return {
    node,
    update(items, keyOf) {
      show(node, items.length);
      text(title, `${label}: ${count(items.length, "piece")} of advice`);
      rows.update(items, keyOf);
    },
  };
}

/** Return the diagnoses that the list doesn't repeat, apart from their figures, which keep changing. */
export function unlisted(name, diagnoses) {
  const gist = (words) => words.toLowerCase().replace(/[\d.,]/g, "");
  const listed = gist([...problems, ...advice].filter((item) => item.apps.includes(name)).flatMap(({ cause, evidence }) => [cause, ...evidence]).join("\n"));
  return diagnoses?.filter(({ summary }) => !listed.includes(gist(summary)));
}

/** What needs attention: about the app `name`, or about everything. */
export function attention(name) {
  const trouble = card("Problems", "notice.trouble", "problems", problemRow);
  const steps = card("Steps left", "notice", "alerts", adviceRow);
  const notes = !name ? foldedCard("Good to know") : card("Good to know", "notice", "alerts", adviceRow);
  return {
    nodes: [trouble.node, steps.node, notes.node],
    draw() {
      const own = problems.filter((problem) => !name || problem.apps.includes(name));
      const open = own.filter((problem) => !problem.silencedUntil);
      open.sort((a, b) => Number(b.condition === "down") - Number(a.condition === "down"));
      text(trouble.title, open.length ? count(open.length, "problem") : count(own.length, "silenced problem"));
      trouble.node.classList.toggle("calm", !open.length);
      trouble.update([...open, ...own.filter((problem) => problem.silencedUntil)], (problem) => `${problem.machine} ${problem.id}`);
      const left = adviceGroups(name, true);
      text(steps.title, `${count(left.flat().length, "step")} left`);
      steps.update(left, ([{ cause }]) => cause);
      notes.update(adviceGroups(name, false), ([{ cause }]) => cause);
    },
  };
}
