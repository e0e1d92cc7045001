// Settings forms for apps and the service, generated from the API's OpenAPI schemas and the settings' layout.

import { unlessUnsafe } from "./actions.js";
import { appPath, request, rights, sessionKey } from "./api.js";
import { basicEditors, extras } from "./basic-settings.js";
import { same } from "./changes.js";
import { h, moveFocus, show, text } from "./dom.js";
import { beginAction, showLoadError, tryAction } from "./failures.js";
import { count } from "./format.js";
import { apps, reloadOn } from "./live.js";
import { settingRow } from "./setting-row.js";
import { button, clearWarnings, heading, newId, searchInput, showFaults, toast } from "./ui.js";
import { unsaved } from "./unsaved.js";
import { appVariables } from "./variable-table.js";

/** Basic settings that are on the pages Environment and Domains. */
const ON_OTHER_PAGES = ["env", "redirects"];

let cachedDescriptions = null;
/** Unsaved edits by form, kept across navigation and a new login. */
const drafts = new Map();

/** Return the API's schemas, and the layout: the groups, and each key's group, types of app and needs. */
async function descriptions() {
  cachedDescriptions ??= await Promise.all([request("GET", "/openapi.json"), request("GET", "/ui/settings.json")]);
  const [{ components }, layout] = cachedDescriptions;
  return { schemas: components.schemas, layout };
}

/**
 * Return the keys that `app` has among its basic settings, each with its label, description and editor. Developers get
 * those that they may change. `only` selects one key.
 */
function basicRows(declared, app, only) {
  const editors = basicEditors(app);
  const isOffered = ({ basic, forDevelopers }) => basic?.types.includes(app.type) && (rights.isAdmin || forDevelopers);
  return Object.entries(declared)
    .filter(([key, layout]) => (only ? key === only : isOffered(layout) && !ON_OTHER_PAGES.includes(key)) && layout.types.includes(app.type))
    .map(([key, { basic }]) => [key, { ...basic, make: editors[key] }]);
}

/** Change settings, with a question if that is risky and a toast for any warnings. Returns all values. */
export async function saveSettings(path, body) {
  const values = await unlessUnsafe("Save", (overwrite) => request("PATCH", path, overwrite ? { ...body, overwrite } : body));
  if (values.warnings?.length) toast("Saved, with a warning", "warn", values.warnings.join(" "));
  return values;
}

/**
 * A form for all settings of `app` or, without one, of the service; or for the basic ones of the app `basicOf`.
 * `done(changed)` gets the saved keys' layouts.
 */
async function form(root, { app = "", done, basicOf, only = "" }) {
  const [current, changes] = app ? ["App", "AppChanges"] : ["Settings", "SettingsChanges"];
  const path = app ? appPath(app) : "/settings";
  const { schemas, layout } = await descriptions();
  const declared = layout[current];
  // The basic form has other editors, so its drafts are separate.
  const draftKey = `${path}${basicOf ? ` basic ${only}` : ""}`;
  let saving = false;
  const update = () => {
    for (const item of entries) item.updateState();
    const edits = entries.filter((item) => item.edited).length;
    show(bar, edits);
    text(summary, count(edits, "unsaved change"));
    save.disabled = discard.disabled = saving || !edits;
    filter();
  };
  const rows = basicOf ? basicRows(declared, basicOf, only) : Object.keys(declared).map((key) => [key]);
  const entries = rows.map(([key, basic]) => settingRow({
    key, schema: schemas[changes].properties[key], defaultValue: schemas[current].properties[key].default, layout: declared[key], basic, changed: update,
  }));
  const search = searchInput("Find a setting");
  const onlySet = h("input", { type: "checkbox", id: newId("only") });
  const none = h("p.empty", { hidden: true }, "No settings match.");
  const summary = h("span.grow", { role: "status" });
  const save = h("button.btn.primary", "Save");
  const discard = button("Discard", () => {
    const first = entries.find((item) => item.edited);
    for (const item of entries) item.load(item.value);
    update();
    moveFocus(first.node);
  });
  const bar = h("div.savebar", { hidden: true }, summary, discard, save);
  const groups = layout.groups.map((title) => {
    const members = entries.filter(({ name }) => ((basicOf && declared[name].basic) || declared[name]).group === title);
    const node = h(only ? "section.card.group.single" : "section.card.group", !only && h("h2", title), members.map((item) => item.node));
    return members.length ? { node, members } : null;
  }).filter(Boolean);
  // Hide settings that only apply to other types of app.
  const type = entries.find((item) => item.name === "type")?.control;
  const applies = ({ name }) => !type || declared[name].types.includes(type.value);
  function filter() {
    const query = search.value.trim().toLowerCase();
    let any = false;
    for (const { node, members } of groups) {
      for (const item of members) show(item.node, item.searchText.includes(query)
        && (item.isSet || item.edited || (!onlySet.checked && applies(item))));
      const shown = members.some((item) => !item.node.hidden);
      show(node, shown);
      any ||= shown;
    }
    show(none, !any);
  }
  search.addEventListener("input", filter);
  onlySet.addEventListener("change", filter);

  // Reads and saves take turns, so that no answer is applied after a newer one.
  let queue = Promise.resolve();
  function inTurn(work) {
    const result = queue.then(work);
    queue = result.catch(() => {});
    return result;
  }
  const read = () => request("GET", app ? appPath(app, "config") : path);
  async function apply(values) {
    await Promise.all(entries.map((item) => item.applyRemote(values[item.name])));
    update();
  }
  // The app's page reports a deleted app.
  const refresh = () => inTurn(async () => apply(await read())).catch((problem) => problem.status !== 404 && showLoadError(problem));

  /** Send the changes, on condition that what they replace is still stored. Returns false if the user has to decide. */
  async function send() {
    const edited = entries.filter((item) => item.edited).map((item) => ({ item, draft: item.draft }));
    const faults = [];
    const found = (await Promise.all(edited.map(({ item }) => item.changes().catch((error) => {
      faults.push({ key: item.name, problem: error.message });
      return [];
    })))).flat();
    if (faults.length) throw Object.assign(new Error("invalid values"), { faults });
    if (edited.some(({ item }) => item.clashes)) return false;
    const byKey = (part) => Object.fromEntries(found.map((change) => [change.key, change[part]]));
    const replace = Boolean(app) || undefined; // the form has shown each value in full
    const values = await saveSettings(path, { ...byKey("value"), ifUnchanged: byKey("stored"), replace });
    for (const { item, draft } of edited) {
      const now = item.draft;
      // Keep what was typed while the request was under way.
      if (same(now, draft)) item.load(values[item.name]);
      else item.resume({ ...now, base: declared[item.name].parts ? now.base : values[item.name] });
    }
    await apply(values);
    toast(values.changed ? done(edited.map(({ item }) => ({ key: item.name, ...declared[item.name] }))) : "Nothing has changed");
    const back = found.filter(({ key, value }) => value === null && key.includes(".")).map(({ key }) => key.split(/\.(.*)/s))
      .filter(([key, name]) => Object.hasOwn(values[key], name)).map(([, name]) => name);
    if (back.length) toast(`Still set: ${back.join(", ")}`, "warn", "The app's release has a value for it; remove it there.");
    return true;
  }
  async function submit(event) {
    event.preventDefault();
    if (saving) return;
    clearWarnings();
    const { failed } = beginAction("Saving", { app });
    const first = document.activeElement === save && entries.find((item) => item.edited);
    save.disabled = saving = true;
    let problem = null;
    const isSaved = await inTurn(send).catch((error) => void (problem = error));
    if (problem?.code === "changed") await refresh();
    saving = false;
    if (!isSaved) {
      search.value = "";
      onlySet.checked = false;
    }
    update();
    if (!isSaved) explain(problem, failed);
    else if (first) moveFocus(first.node);
  }
  function explain(problem, failed) {
    const clash = entries.find((item) => item.clashes);
    if (problem?.faults?.length) {
      const faults = problem.faults.map((fault) => ({ ...fault, key: fault.key.replace(`apps.${app}.`, "") }));
      const rest = showFaults(entries.filter((item) => !item.clashes), faults);
      text(summary, rest.join("; ") || `${count(problem.faults.length, "invalid value")}: see the marked settings`);
    } else if (clash) {
      text(summary, "Not saved: a setting was changed elsewhere. Choose which value to keep.");
      moveFocus(clash.node);
      clash.node.scrollIntoView({ block: "nearest" });
    } else if (problem.code === "changed") text(summary, `Not saved: ${problem.message}. Check it, and save again.`);
    else failed(problem);
  }

  const unsubscribe = reloadOn("configured", app, refresh);
  await inTurn(async () => {
    const values = await read();
    for (const item of entries) item.load(values[item.name]);
    for (const [name, draft] of drafts.get(draftKey) ?? []) entries.find((item) => item.name === name)?.resume(draft);
    await apply(values);
  }).catch((problem) => {
    unsubscribe();
    throw problem;
  });
  unsaved.set(draftKey, () => (!app || apps.has(app)) && entries.some((item) => item.edited));
  root.append(
    h("form.settings", { novalidate: true, "aria-label": `Settings of ${app || "the service"}`, onsubmit: submit },
      !basicOf && h("div.toolbar", search, h("label.inline", { for: onlySet.id }, onlySet, "Only changed settings")),
      groups.map(({ node }) => node), none, bar));
  function close() {
    unsubscribe();
    // Don't leave drafts to the next user after a logout.
    if (!sessionKey()) drafts.clear();
    else drafts.set(draftKey, entries.filter((item) => item.edited).map((item) => [item.name, item.draft]));
  }
  return { close };
}

const saved = (name) => (changed) => {
  if (changed.some((item) => item.needsBuild)) return "Saved; some settings take effect only with the next deployment";
  if (changed.some((item) => item.key === "env")) return "Saved"; // the banner says what applies them
  return `Saved${apps.get(name)?.running && changed.some((item) => item.needsRestart) ? "; restart the app to apply it" : ""}`;
};

function serviceSaved(changed) {
  const later = changed.filter((item) => item.needsRestart).map(({ key }) => key);
  return later.length ? `Saved; ood has to restart for ${later.join(", ")}` : "Saved";
}

export const allSettings = (root, name) => form(root, { app: name, done: saved(name) });

/** A form for an app's basic settings, or for `only` one of them. */
export const basicForm = (root, name, only) => form(root, { app: name, done: saved(name), basicOf: apps.get(name), only });

export async function environmentTab(root, name) {
  const editor = await basicForm(root, name, "env");
  const table = appVariables(name);
  root.append(table.node);
  return { close: () => [editor, table].forEach((part) => part.close()) };
}

export async function settingsTab(root, name) {
  if (!rights.isAdmin) return basicForm(root, name);
  const more = extras(apps.get(name));
  await more.load();
  const made = await basicForm(root, name);
  root.append(more.node);
  const access = h("p.value", { role: "status" });
  root.querySelector("[name=basicAuthPaths]")?.closest(".setting").after(h("div.setting.plain",
    h("div.what", h("span.label", "Who has access"), h("p.doc", "From all access rules, as they are saved.")), access));
  // The app's page reports a deleted app.
  const unsubscribe = reloadOn("configured", name, () => more.load().catch(() => {}));
  return { draw: (app) => text(access, app.access.replace(/^./, (first) => first.toUpperCase())), close: () => { unsubscribe(); made.close(); } };
}

export async function serviceSettings(root) {
  const reload = button("Reload config.json", async () => {
    await tryAction("Reloading config.json", async () => {
      const { changed, atNextStart } = await request("POST", "/settings/reload");
      toast(changed ? "Changes in config.json applied" : "config.json has no changes", "ok",
        atNextStart.length ? `These take effect when ood restarts: ${atNextStart.join(", ")}` : "");
    });
  }, { title: "Apply changes that were made to the file by hand" });
  root.append(heading("Settings", reload, h("a.btn", { href: "#/changes" }, "Changes"), h("a.btn", { href: "#/notifications" }, "Notifications"), h("a.btn", { href: "#/mail" }, "Mail"), h("a.btn", { href: "#/users" }, "Users")));
  return { title: "Settings", ...await form(root, { done: serviceSaved }) };
}
