// One setting's row in a form: its editor, and what the user and others have changed.

import { changesOf, differing, same } from "./changes.js";
import { h, show, text } from "./dom.js";
import { DURATIONS, SIZES, shortest } from "./format.js";
import { hasLogin, veiled } from "./secrets.js";
import { button, newId, textInput } from "./ui.js";

/** Return a schema's alternatives, without null and the text forms of other types. */
function alternatives(schema) {
  return (schema.anyOf ?? [schema]).flatMap((item) => (item.anyOf ? alternatives(item) : [item]))
    .filter((item) => item.type !== "null" && !item["x-text-form"]);
}

/** A comma, unless it is in a pattern such as `*.{js,css}`. */
const SEPARATOR = /,(?![^{]*\})/;

function isLineList(kind) {
  const item = kind.items?.type;
  return kind.type === "array" && (item === "string" || Array.isArray(item));
}

/** Return an editor `{ node, get, set }` for a schema; `get` throws if the input is invalid. */
function editor(schema, units, defaultValue, splitsAtCommas) {
  const [kind, ...others] = alternatives(schema);
  const labels = kind.type === "boolean" ? { true: "yes", false: "no" } : Object.fromEntries((kind.enum ?? []).map((item) => [item, item]));
  if (!others.length && Object.keys(labels).length) {
    const node = h("select", defaultValue === undefined && h("option", { value: "" }, "not set"),
      Object.entries(labels).map(([value, label]) => h("option", { value }, label)));
    const get = () => (node.value === "" ? null : kind.type === "boolean" ? node.value === "true" : node.value);
    return { node, get, set: (value) => { node.value = String(value ?? ""); } };
  }
  if (!others.length && isLineList(kind)) {
    const node = h("textarea", { rows: 1, spellcheck: "false", placeholder: "one per line" });
    const fit = () => { node.rows = Math.min(Math.max(node.value.split("\n").length, 1), 8); };
    node.addEventListener("input", fit);
    let stored = [];
    const itemsOf = (line) => (splitsAtCommas && !stored.includes(line.trim()) ? line.split(SEPARATOR) : line);
    const get = () => node.value.split("\n").flatMap(itemsOf).map((item) => item.trim()).filter(Boolean);
    return { node, get, set: (value) => { stored = value ?? []; node.value = stored.join("\n"); fit(); } };
  }
  if (kind.type === "object" || (kind.type === "array" && !isLineList(kind))) {
    const node = h("textarea", { rows: 2, spellcheck: "false", class: "code" });
    const get = () => {
      try {
        return JSON.parse(node.value || "null");
      } catch (error) {
        throw new Error(`is not JSON: ${error.message}`);
      }
    };
    const set = (value) => {
      node.value = JSON.stringify(value ?? (kind.type === "array" ? [] : {}), null, 2);
      node.rows = Math.min(node.value.split("\n").length + 1, 14);
    };
    return { node, get, set };
  }
  const node = textInput();
  const set = (value) => { node.value = value === null || value === undefined ? "" : formatValue(value, units); };
  return { node, get: () => node.value.trim() || null, set };
}

function formatValue(value, units) {
  if (Array.isArray(value) && value.every((item) => typeof item !== "object")) return value.join(",");
  if (typeof value === "object") return JSON.stringify(value);
  return units && typeof value === "number" ? shortest(value, units) : String(value);
}

function describeValue(value, units) {
  if (value === undefined || value === null) return "not set";
  if (typeof value === "object") return Object.keys(value).length ? formatValue(value) : "none";
  if (typeof value === "boolean") return value ? "yes" : "no";
  return formatValue(value, units) || "none";
}

/** One setting's row. In the basic form, `basic` supplies its label, description and editor. */
export function settingRow({ key, schema, defaultValue, layout, basic, changed }) {
  const units = { ms: DURATIONS, bytes: SIZES }[layout.unit];
  const [description, allowed = ""] = basic ? [basic.doc] : [layout.doc, layout.allowed];
  const made = basic?.make?.() ?? editor(schema, units, defaultValue, layout.parts === "items");
  const id = newId("setting");
  const control = made.node;
  control.id = id;
  control.name = key;
  control.setAttribute("aria-describedby", `${id}-doc ${id}-error`);
  // The special editors mask their own secrets.
  const veil = basic?.make ? null : veiled(key, control);
  const isSecret = (value) => (layout.secret && !same(value, defaultValue)) || hasLogin(value);
  const error = h("p.error", { id: `${id}-error`, hidden: true });
  const elsewhere = h("p.doc", { hidden: true });
  const state = h("span.preset");
  const unset = button("Reset", () => {
    made.set(defaultValue);
    veil?.set(false);
    reset = true;
    changed();
  }, { class: "btn quiet small", "aria-label": `Reset ${key}` });
  const choose = (label, action) => button(label, () => {
    action();
    changed();
  }, { class: "btn small", "aria-describedby": `${id}-label` });
  const choices = h("div.actions", { hidden: true },
    choose("Keep mine", () => {
      for (const { key: part, stored } of clashes) overruled.set(part, stored);
      showClashes([]);
    }),
    choose("Discard mine", () => self.load(self.value)));
  const isGroup = control.getAttribute("role") === "group";
  if (isGroup) control.setAttribute("aria-labelledby", `${id}-label`);
  const node = h(basic ? "div.setting.plain" : "div.setting", {},
    h("div.what", h(isGroup ? "span.label" : "label", { id: `${id}-label`, for: isGroup ? null : id }, basic?.label ?? key),
      h("p.doc", { id: `${id}-doc` }, `${description} `, allowed && h("span", `Allowed: ${allowed}.`))),
    h("div.value", veil?.node ?? control, error, choices, elsewhere, !basic && h("div.under", state, unset)));
  const nullable = schema.anyOf?.some((item) => item.type === "null");

  /** The stored value that the editor was filled with, its text in the editor, and what the editor made of it. */
  let base, shown = "", before;
  let reset = false;
  let clashes = [];
  /** Others' values that the user has seen and chosen to replace, by key. */
  const overruled = new Map();

  function showClashes(found) {
    const [first] = clashes = found;
    const what = first?.key !== key ? `${found.map((item) => item.key.slice(key.length + 1)).join(", ")} ${found.length > 1 ? "were" : "was"} changed elsewhere`
      : `was changed elsewhere${isSecret(first.stored) ? "" : ` to ${describeValue(first.stored, units)}`}`;
    self.fault(first ? what : "");
    show(choices, first);
    const names = layout.parts === "entries" ? `: ${differing(base, self.value).join(", ")}` : "";
    text(elsewhere, `Changed elsewhere in the meantime${names}. Saving keeps that.`);
    show(elsewhere, !first && !overruled.size && layout.parts && !same(base, self.value));
  }

  const self = {
    name: key, node, control, searchText: `${key} ${description}`.toLowerCase(),
    /** The latest stored value. */
    value: undefined,
    fault(message) {
      show(error, message);
      text(error, message ?? "");
      if (message && !isGroup) control.setAttribute("aria-invalid", "true");
      else control.removeAttribute("aria-invalid");
    },
    load(value) {
      base = self.value = value;
      reset = false;
      overruled.clear();
      made.set(value);
      veil?.set(isSecret(value));
      shown = control.value;
      before = made.get();
      showClashes([]);
    },
    /** Take note of the stored value. An edit is kept, and flagged if it can't be combined with that. */
    async applyRemote(value) {
      self.value = value;
      if (self.edited && (clashes.length || !same(value, base))) await self.changes().catch(() => {}); // Save reports invalid input
      else if (!same(value, base)) self.load(value);
    },
    /** Return what the user has changed; see `changesOf`. Throws if the input is invalid. */
    async changes() {
      const mine = reset ? null : await made.get();
      const found = changesOf({ key, parts: layout.parts, before: await before, mine, base, theirs: self.value });
      const isOverruled = (item) => overruled.has(item.key) && same(overruled.get(item.key), item.stored);
      showClashes(found.filter((item) => item.clash && !isOverruled(item)));
      return found;
    },
    get clashes() { return clashes.length > 0; },
    get draft() { return { base, value: control.value, reset }; },
    resume(draft) {
      self.load(draft.base);
      if (draft.reset) made.set(defaultValue);
      else {
        control.value = draft.value;
        control.dispatchEvent(new Event("input"));
      }
      reset = draft.reset;
    },
    get edited() { return reset ? !same(base, defaultValue) : control.value !== shown; },
    get isSet() { return !same(self.value, defaultValue); },
    updateState() {
      // The user has taken back an edit, behind which the stored value has changed.
      if (!self.edited && !same(self.value, base)) self.load(self.value);
      node.classList.toggle("edited", self.edited);
      const set = self.isSet;
      const known = describeValue(defaultValue, units);
      text(state, !set ? (defaultValue === undefined ? "Not set" : `Default: ${known}`) : defaultValue === undefined || defaultValue === "" ? "Set" : `Set; the default is ${known}`);
      show(unset, set && nullable && !reset);
    },
  };
  for (const kind of ["input", "change"]) control.addEventListener(kind, () => {
    reset = false;
    if (!clashes.length) self.fault("");
    changed();
  });
  return self;
}
