// Editors for an app's basic settings, and what is shown with them.

import { appPath, request } from "./api.js";
import { h, show } from "./dom.js";
import { placeholderNote, readEnv } from "./envfile.js";
import { SIZES, shortest } from "./format.js";
import { isSite } from "./live.js";
import { DOTS, revealButton, veiled } from "./secrets.js";
import { button, factRows, iconButton } from "./ui.js";

/** A list editor; `row(values)` returns `{ nodes, get }`. Like an input, its node has a `value`: the rows as JSON. */
function rows(row, add) {
  const list = h("div.rows");
  const editor = new Map();
  const node = h("div.pairs", { role: "group" }, list, button(add, () => {
    append([]).querySelector("input").focus();
  }, { class: "btn small" }));
  const notify = () => node.dispatchEvent(new Event("input"));
  function append(values) {
    const { nodes, get } = row(values);
    const line = h("div.pair", nodes, iconButton("errored", `Remove ${values[0] ?? "this row"}`, () => {
      editor.delete(line);
      line.remove();
      node.querySelector(".btn.small").focus();
      notify();
    }, { class: "btn icon quiet" }));
    editor.set(line, get);
    list.append(line);
    return line;
  }
  const all = () => [...editor.values()].map((get) => get()).filter((item) => item.some(Boolean));
  Object.defineProperty(node, "value", {
    get: () => JSON.stringify(all()),
    set: (text) => {
      editor.clear();
      list.replaceChildren();
      for (const item of JSON.parse(text)) append(item);
    },
  });
  node.focus = () => (node.querySelector("input") ?? node.querySelector("button")).focus();
  return { node, all, notify, set: (value) => { node.value = JSON.stringify(Object.entries(value ?? {})); } };
}

/** A text field that grows with its lines. */
function plainValue(name, value, label) {
  const text = h("textarea", { class: "code", spellcheck: "false", autocomplete: "off", placeholder: label, "aria-label": `${label}${name && ` of ${name}`}`, value });
  const fit = () => { text.rows = Math.min(text.value.split("\n").length, 8); };
  fit();
  text.addEventListener("input", fit);
  return { node: text, fit, get: () => text.value };
}

/** Placeholders such as {postgres.url}, which ood fills in, reveal nothing. */
const NO_SECRET = /^(\{[\w.]+\})?$/;

/** A field that is empty until its value is asked for. Left empty, it keeps that value; typing replaces it. */
function secretValue(name, value, label) {
  if (NO_SECRET.test(value)) return plainValue(name, value, label);
  const { node: text, fit } = plainValue(name, "", label);
  let kept = value, isShown = false;
  // A text field changes line ends, so return the original unless it was edited.
  const get = () => (text.value === (isShown ? kept.replace(/\r\n?/g, "\n") : "") ? kept : text.value);
  const reveal = revealButton(name, (shown) => {
    kept = get();
    isShown = shown;
    text.value = shown ? kept : "";
    text.placeholder = shown || !kept ? label : DOTS;
    fit();
  });
  reveal.set(false);
  return { node: h("div.veiled", text, reveal.node), get };
}

/** An editor for an object; `paste(text)` parses pasted text into rows, or throws. `noteOn(row)` comments on a changed row. */
function pairs([first, second], add, { valueField = plainValue, paste = () => [], noteOn = () => "" } = {}) {
  const refusal = h("p.error", { role: "alert", hidden: true });
  const note = h("p", { role: "status", hidden: true });
  const editor = rows(([name = "", value = ""]) => {
    const key = h("input", { type: "text", class: "code", spellcheck: "false", autocomplete: "off", placeholder: first, "aria-label": first, value: name });
    const text = valueField(name, value, second);
    key.addEventListener("paste", (event) => {
      let found;
      show(refusal, false);
      try {
        found = paste(event.clipboardData.getData("text"));
      } catch (error) {
        event.preventDefault();
        refusal.textContent = `Nothing was pasted: ${error.message}.`;
        show(refusal, true);
        return;
      }
      if (!found.length) return;
      event.preventDefault();
      const names = new Set(found.map(([item]) => item));
      editor.node.value = JSON.stringify([...editor.all().filter(([item]) => item && !names.has(item)), ...found]);
      editor.node.focus();
      editor.notify();
    });
    return { nodes: [key, text.node], get: () => [key.value.trim(), text.get()] };
  }, add);
  editor.node.append(refusal, note);
  let stored = {};
  function updateNotes() {
    show(refusal, false);
    note.textContent = editor.all().filter(([name, value]) => stored[name] !== value).map(noteOn).filter(Boolean).join(" ");
    show(note, note.textContent !== "");
  }
  editor.node.addEventListener("input", updateNotes);
  return {
    ...editor,
    set(value) {
      stored = value ?? {};
      editor.set(value);
      updateNotes();
    },
    get() {
      const all = editor.all();
      if (all.some(([name]) => !name)) throw new Error(`has a row without a ${first.toLowerCase()}`);
      return objectOf(all);
    },
  };
}

/** Like `Object.fromEntries`, but no row may hide another. */
function objectOf(entries) {
  const twice = entries.find(([name], at) => entries.findIndex(([other]) => other === name) < at);
  if (twice) throw new Error(`has ${twice[0]} twice`);
  return Object.fromEntries(entries);
}

export const variablesEditor = () => pairs(["Name", "Value"], "Add a variable", { valueField: secretValue, paste: readEnv, noteOn: placeholderNote });

function redirects() {
  const editor = pairs(["From", "To"], "Add a redirect");
  const formatRule = ([from, { status, to }]) => [from, [status, to].filter(Boolean).join(" ")];
  return { ...editor, set: (value) => editor.set(Object.fromEntries(Object.entries(value ?? {}).map(formatRule))) };
}

/** The editor for `basicAuth`. New passwords are hashed by ood. */
function logins() {
  const editor = rows(([name = "", hash = "", typed = ""]) => {
    const user = h("input", { type: "text", autocomplete: "off", placeholder: "Name", "aria-label": "Name", value: name });
    const password = h("input", { type: "password", autocomplete: "new-password", placeholder: hash ? "unchanged" : "Password", "aria-label": "Password", value: typed });
    return { nodes: [user, password], get: () => [user.value.trim(), hash, password.value] };
  }, "Add a login");
  return {
    ...editor,
    async get() {
      const found = [];
      for (const [name, hash, typed] of editor.all()) {
        if (!name) throw new Error("has a password without a name");
        if (!typed && !hash) throw new Error(`has no password for ${name}`);
        found.push([name, typed ? (await request("POST", "/password-hash", { password: typed })).hash : hash]);
      }
      return objectOf(found);
    },
  };
}

/** A select that adds the current value if it isn't among the options. */
function choice(options, format = String) {
  const node = h("select", options.map(([value, label]) => h("option", { value }, label)));
  return {
    node,
    get: () => (/^\d+$/.test(node.value) ? Number(node.value) : node.value || null),
    set(value) {
      const text = String(value ?? "");
      if (![...node.options].some((item) => item.value === text)) node.append(h("option", { value: text }, format(value)));
      node.value = text;
    },
  };
}

const WORKERS = [1, 2, 3, 4, 6, 8, 12, 16].map((amount) => [amount, amount]);
const AUTOSCALED = [["1-max", "automatic, at least one"], ["0-max", "automatic, none when idle"],
  ["0-1", "one, none when idle"]];
const MEMORY = [256, 512, 1024, 2048, 4096].map((size) => [size * 2 ** 20, size < 1024 ? `${size} MB` : `${size / 1024} GB`]);

/** Editors for the basic settings that have their own, by key. */
export function basicEditors(app) {
  return {
    env: variablesEditor,
    instances: () => choice([...WORKERS, ["max", "one per CPU"], ...(isSite(app) ? AUTOSCALED : [])]),
    maxMemoryRestart: () => choice([["", "no limit"], ...MEMORY], (value) => shortest(value, SIZES)),
    redirects,
    basicAuth: logins,
  };
}

/** Return the content of a `.setting` with an app's webhook, or with the reason why it has none. */
export async function webhook(name, events) {
  const label = h("span.label", "Webhook");
  try {
    const { url, secret } = await request("GET", appPath(name, "push-hook"));
    return [
      h("div.what", label, h("p.doc", `Add it to the repository's settings on GitHub, GitLab or Gitea, for ${events} events, with the content type application/json. GitLab calls the secret "Secret token".`)),
      h("dl.value.facts", factRows({ URL: h("code", url), Secret: veiled("the secret", h("code", secret)).node }))];
  } catch (problem) {
    return [h("div.what", label), h("p.error", `${problem.message}.`)];
  }
}

/** Things shown with the settings that aren't settings: the push webhook and the data directory. */
export function extras({ name, cwd, type }) {
  const hook = h("div.setting.plain", { hidden: true });
  const data = cwd.includes("/releases/") ? `${cwd.split("/releases/")[0]}/data` : cwd;
  const node = h("section.card.group", { "aria-label": "Webhook and data", hidden: type === "proxy" }, hook, type !== "proxy" && h("div.setting.plain",
    h("div.what", h("span.label", "Data"), h("p.doc", "The app's files are written here, and backed up with its databases: see ", h("a", { href: "#/backups" }, "Backups"), ".")),
    h("div.value", h("code", data))));
  async function load() {
    const { onPush } = await request("GET", appPath(name, "config"));
    show(hook, onPush);
    if (onPush) hook.replaceChildren(...await webhook(name, "push"));
  }
  return { node, load };
}
