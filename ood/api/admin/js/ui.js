// Shared components: badges, buttons, tables, toasts and form fields.

import { List, attribute, h, icon, show, text } from "./dom.js";
import { forPage, forRole } from "./role-text.js";

const STATES = {
  online: ["ok", "online"],
  launching: ["busy", "busy"],
  building: ["busy", "busy"],
  draining: ["busy", "busy"],
  stopping: ["busy", "busy"],
  built: ["idle", "online"],
  stopped: ["idle", "stopped"],
  "waiting-restart": ["warn", "warning"],
  errored: ["bad", "errored"],
  scheduled: ["ok", "online"],
  asleep: ["idle", "stopped"],
  maintenance: ["warn", "tool"],
  valid: ["ok", "online"],
  pending: ["busy", "busy"],
  partial: ["warn", "warning"],
  due: ["warn", "warning"],
  waiting: ["warn", "warning"],
  question: ["warn", "warning"],
  terms: ["warn", "warning"],
  expired: ["bad", "errored"],
  failed: ["bad", "errored"],
  down: ["bad", "errored"],
  good: ["ok", "online"],
  late: ["bad", "errored"],
  troubled: ["bad", "warning"],
  missing: ["warn", "warning"],
};

/** Plain words for the API's states. */
const STATE_NAMES = {
  launching: "starting", draining: "finishing requests", "waiting-restart": "crashed, will retry", errored: "failing",
  troubled: "has a problem", partial: "incomplete", due: "renewal due", terms: "terms not accepted",
  question: "waiting for an answer",
};

/** A state badge with an icon and a colour; `set(state, words)` updates it. */
export function badge(state) {
  const label = h("span");
  const picture = h("span.pic");
  const node = h("span.badge", picture, label);
  const set = (next, words = STATE_NAMES[next] ?? next) => {
    text(label, words);
    if (node.dataset.state === next) return;
    node.dataset.state = next;
    const [tone, name] = STATES[next] ?? ["idle", "stopped"];
    node.className = `badge ${tone}`;
    picture.replaceChildren(icon(name));
  };
  set(state);
  return { node, set };
}

/** A host name that can wrap after its dots. */
export function hostName(name) {
  return name.split(/(?<=\.)/).flatMap((part, at) => (at ? [h("wbr"), part] : [part]));
}

export function button(label, onclick, attributes = {}) {
  const { picture, ...rest } = attributes;
  return h("button", { type: "button", class: "btn", onclick, ...rest }, picture && icon(picture), label);
}

export function iconButton(picture, label, onclick, attributes = {}) {
  return h("button", { type: "button", class: "btn icon", title: label, "aria-label": label, onclick, ...attributes },
    icon(picture));
}

/** Mark a button as disabled without taking the keyboard focus from it. */
export const ariaDisable = (node, disabled) => attribute(node, "aria-disabled", disabled ? "true" : null);

export function heading(title, ...tools) {
  return h("div.heading", h("h1", { tabindex: "-1" }, title), h("div.actions", tools));
}

export function empty(...message) {
  return h("p.empty", message);
}

/** An error as plain text, for places without room for buttons. */
export const errorText = ({ message, hint }) => [forRole(message ?? ""), forPage(hint ?? "")].filter(Boolean).join("\n");

/** A cell with more than text: `make(item)` returns `[nodes, update]`. */
export const customCell = (make) => ({ make });

function textCell(format) {
  const node = h("span");
  return [[node], (item) => text(node, format(item))];
}

/** Tables up to this length are always current, also for the keyboard and screen readers. */
const EAGER_ROWS_MAX = 100;

/**
 * A table that becomes a list of cards on small screens. Columns are `[label, class, content]`, where `content` is a
 * function from item to text, or a `customCell`. In a long table, rows that are off screen aren't updated.
 */
export function grid(caption, kind, columns, keyOf) {
  const body = h("tbody", { role: "rowgroup" });
  let isLong = false;
  const rows = new List(body, (first) => {
    const updates = [];
    const node = h("tr", { role: "row" }, columns.map(([label, className, content]) => {
      const [nodes, update] = content.make?.(first) ?? textCell(content);
      updates.push(update);
      return h("td", { role: "cell", "data-label": label, class: className }, nodes);
    }));
    let visible = true;
    let last = first;
    new IntersectionObserver((entries) => {
      visible = entries.at(-1).isIntersecting;
      if (visible) update(last);
    }, { rootMargin: "200px" }).observe(node);
    const update = (item) => {
      attribute(node, "class", item.running === false || item.state === "stopped" ? "off" : null);
      for (const updateCell of updates) updateCell?.(item);
    };
    update(first);
    return {
      node,
      update(item) {
        last = item;
        if (visible || !isLong) update(item);
      },
    };
  });
  const node = h("div.card.flush", { hidden: true },
    h("table", { role: "table", "aria-label": caption, class: `cards ${kind}` },
      h("thead", { role: "rowgroup" }, h("tr", { role: "row" }, columns.map(([label, className]) =>
        h("th", { role: "columnheader", scope: "col", class: className }, label || h("span.sr-only", "Actions"))))),
      body));
  return {
    node,
    update(items) {
      show(node, items.length);
      isLong = items.length > EAGER_ROWS_MAX;
      rows.update(items, keyOf);
    },
  };
}

/** A cell with a state badge, and the reason in small print. */
export const stateCell = (state, reason) => customCell(() => {
  const shown = badge("stopped");
  const message = h("small.reason");
  return [[shown.node, message], (item) => {
    shown.set(state(item));
    text(message, forRole(reason(item) ?? ""));
  }];
});

export function textInput(placeholder) {
  return h("input", { type: "text", spellcheck: "false", autocomplete: "off", placeholder });
}

export function searchInput(label) {
  return h("input", { type: "search", placeholder: label, "aria-label": label, autocomplete: "off" });
}

const TOAST_MS = 6000;
const TOAST_ICONS = { ok: "online", warn: "warning", bad: "errored" };

/** Announce a result, also to screen readers. Only a warning stays; an error's details belong beside its action. */
export function toast(message, tone = "ok", hint = "") {
  const container = document.getElementById(tone === "ok" ? "said" : "failed");
  const node = h("div", { class: `toast ${tone}` }, icon(TOAST_ICONS[tone]),
    h("div", forRole(message), hint && h("small.lines", forRole(hint))),
    iconButton("errored", "Dismiss", () => node.remove(), { class: "btn quiet icon" }));
  [...container.children].find((other) => other.textContent === node.textContent)?.remove();
  while (container.childElementCount > 3) container.firstElementChild.remove();
  container.append(node);
  if (tone !== "warn") setTimeout(() => node.remove(), TOAST_MS);
}

export const clearWarnings = () => document.getElementById("failed").replaceChildren();

let ids = 0;
export function newId(prefix) {
  ids += 1;
  return `${prefix}-${ids}`;
}

/** A labelled input with its description and a place for an error. */
export function field(name, label, control, doc = "") {
  const id = newId("field");
  const error = h("p.error", { id: `${id}-error`, hidden: true });
  control.id = id;
  control.name = name;
  control.setAttribute("aria-describedby", doc ? `${id}-doc ${id}-error` : `${id}-error`);
  const check = control.type === "checkbox";
  const labelNode = h("label", { for: id }, label);
  const node = h("div", { class: check ? "field check" : "field" }, check ? [control, labelNode] : [labelNode, control],
    doc && h("p.doc", { id: `${id}-doc` }, doc), error);
  const fault = (message) => {
    error.hidden = !message;
    error.textContent = message ?? "";
    if (message) control.setAttribute("aria-invalid", "true");
    else control.removeAttribute("aria-invalid");
  };
  control.addEventListener("input", () => fault(""));
  return { name, node, control, fault };
}

export const checkField = (name, label, checked = false, doc = "") => field(name, label, h("input", { type: "checkbox", checked }), doc);

/** The rows of a `dl.facts`, by label; those without a value are left out. */
export const factRows = (facts) => Object.entries(facts).filter(([, value]) => value).map(([label, value]) => h("div", h("dt", label), h("dd", value)));

/** Show each fault at its field; return the messages of those without one. */
export function showFaults(fields, faults) {
  for (const item of fields) item.fault("");
  const unmatched = [];
  let first = null;
  for (const { key, problem, allowed } of faults) {
    const at = fields.find((item) => item.name === key || key.startsWith(`${item.name}.`));
    const message = `${forRole(problem)}${allowed ? ` (allowed: ${forPage(allowed)})` : ""}`;
    if (!at) unmatched.push(`${key}: ${message}`);
    else {
      at.fault(key === at.name ? message : `${key} ${message}`);
      first ??= at;
    }
  }
  first?.control.closest("details")?.setAttribute("open", "");
  first?.control.focus();
  return unmatched;
}
