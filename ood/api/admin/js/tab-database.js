// The Database tab: an app's databases, with their size, dumps and removal.

import * as actions from "./actions.js";
import { appPath, request } from "./api.js";
import { deployNow, withUpload } from "./deploying.js";
import { dialog } from "./dialog.js";
import { List, h, show, text } from "./dom.js";
import { showLoadError, tryAction } from "./failures.js";
import { ENGINES, bytes, databaseName, percent } from "./format.js";
import { redraw, reloadOn } from "./live.js";
import { errorView } from "./remedies.js";
import { ariaDisable, button, empty, field, textInput, toast } from "./ui.js";

/** The result of the last load or removal for each app. It outlasts the tab, because it has the way back. */
const outcomes = new Map();

const path = ({ app, engine }, action) => appPath(app, "databases", engine, action);

/** Run `work`, which returns the outcome, as the app's action in progress. */
function run(app, doing, failed, work) {
  return actions.occupy(app, doing, async () => {
    outcomes.delete(app);
    try {
      outcomes.set(app, await work());
    } catch (problem) {
      if (problem.name === "AbortError") return;
      // Without an answer, ood may have finished the work.
      outcomes.set(app, { title: problem.code === "away" ? "The result is unknown" : failed, tone: "bad", errors: [errorView(problem)] });
    }
  });
}

const replaced = (title, lead, { copy, undo, notes, gaps }) => ({
  title: gaps.length ? `${title}, but not completely` : title, tone: gaps.length ? "bad" : "ok",
  errors: gaps.map((gap) => `${lead}: ${gap.text}`), notes, copy, undo,
});

const dump = (database) => actions.occupy(database.app, "Writing the dump", () => tryAction("Writing the dump", async ({ incomplete }) => {
  const { path: href, name, size, gaps } = await request("POST", path(database, "dump"));
  h("a", { href, download: name }).click();
  if (gaps.length) incomplete(`Downloading ${name}, which is not complete`, gaps.map((gap) => `Not in the dump: ${gap}.`).join(" "));
  else toast(`Downloading ${name} (${bytes(size)})`);
}, { app: database.app }));

function load(database) {
  const { app } = database;
  const file = field("file", "Dump", h("input", { type: "file" }), "One that ood wrote, or one from another server; it may be compressed. Up to 2 GB.");
  const send = (chosen) => withUpload(chosen, (share) => actions.describeWork(app, `Uploading: ${percent(share * 100)}`), async (uploaded) => {
    actions.describeWork(app, "Loading the dump");
    const result = await actions.unlessUnsafe("Load", (overwrite) => request("PUT", path(database, "content"), { path: uploaded, overwrite }));
    return replaced(`Loaded ${chosen.name}`, "Not loaded", result);
  });
  dialog({
    title: `Replace everything in ${databaseName(database)}?`, ok: "Load", tone: "danger", fields: [file],
    body: h("p", database.external ? "ood keeps a snapshot of the current contents, and asks first if the change can't be undone."
      : "The dump is loaded and checked beside the live database; if that fails, nothing changes. ood keeps a snapshot of the current contents, so you can undo this."),
    allowed: () => file.control.files.length > 0,
    submit: async () => void run(app, "Uploading", `${file.control.files[0].name} was not loaded`, () => send(file.control.files[0])),
  });
}

function remove(database) {
  const { app, external } = database;
  const name = databaseName(database), verb = external ? "Detach" : "Remove";
  const confirmation = field("name", `Type ${app} to confirm`, textInput());
  dialog({
    title: `${verb} ${name}?`, ok: verb, tone: "danger", fields: [confirmation],
    body: h("div", h("p", external ? `ood forgets the credentials. The data stays on ${database.host}.`
      : `${app} loses this database with all its data. ood takes a snapshot first.`),
    h("p", "Environment variables with its credentials are removed. Those that came with the app's release remain, but stop working.")),
    allowed: () => confirmation.control.value === app,
    submit: async () => void run(app, "Removing the database", `${name} was not removed`, async () => replaced(`${external ? "Detached" : "Removed"} ${name}`, "Not in the snapshot",
      await actions.unlessUnsafe(verb, (overwrite) => request("POST", path(database, "remove"), { overwrite })))),
  });
}

function add(app, taken, done) {
  const kinds = h("select", ENGINES.filter(([engine]) => !taken.includes(engine)).map(([value, label]) => h("option", { value }, label)));
  dialog({
    title: `A database for ${app}`, ok: "Add", fields: [field("engine", "Type", kinds, "See the app's documentation for the one it needs.")],
    body: h("p", "The app gets the connection details as environment variables at its next restart. If it has migrations or a schema, it is deployed again to create its tables."),
    submit: async () => {
      const { needsRelease, notes, variables } = await request("POST", appPath(app, "databases"), { engine: kinds.value });
      outcomes.delete(app);
      if (needsRelease) deployNow(app, { repeat: true });
      const next = needsRelease ? "The app is being deployed again to create its tables." : "Restart the app to use it.";
      toast(`Database added to ${app}`, "ok", [variables.length ? next : "The usual environment variables were already set, so the app doesn't use it yet.", ...notes].join(" "));
      await done();
    },
  });
}

function card(database) {
  const name = databaseName(database);
  const size = h("dd", "…"), variables = h("dd.code");
  const act = (label, action, more) => button(label, () => action(database), { "aria-label": `${label}: ${name}`, ...more });
  const buttons = [act("Download a dump", dump), !database.machine && act("Load a dump", load),
    act(database.external ? "Detach" : "Remove", remove, { class: "btn danger" })].filter(Boolean);
  const fact = (label, value) => h("div", h("dt", label), value);
  let current = null;
  return {
    node: h("section.card.stack", { "aria-label": name }, h("div.heading", h("h3", name), h("div.actions", buttons)),
      h("dl.facts", fact("Size", size), fact("Server", h("dd", `${database.machine || database.host}${database.port ? `:${database.port}` : ""}${database.external ? ", not managed by ood" : ""}`)),
        fact("Credentials in", variables))),
    update(latest) {
      for (const item of buttons) ariaDisable(item, actions.work.has(database.app));
      if (latest === current) return;
      current = latest;
      text(variables, latest.variables?.join(", ") || "no variable");
      const showSize = (value, tone = "") => latest === current && (text(size, value).className = tone);
      request("GET", path(database, "size")).then((answer) => showSize(bytes(answer.bytes)), (problem) => showSize(`unknown: ${problem.message}`, "bad"));
    },
  };
}

function outcomeCard(app, { title, tone, errors, notes = [], copy, undo }) {
  const confirmUndo = () => dialog({
    title: "Undo this?", ok: "Undo", tone: "danger",
    body: h("p", `${app} gets its earlier database back. Newer data is replaced, but ood keeps a snapshot of it. Visitors wait meanwhile.`),
    submit: async () => void actions.restoreSnapshot(app, { name: copy, partial: true }).then((isDone) => isDone && outcomes.delete(app) && redraw()),
  });
  return h("section", { class: `card stack outcome is-${tone}`, "aria-label": "Result" },
    h("div.heading", h("h3", title), h("div.actions", copy && undo ? button("Undo", confirmUndo) : null, button("Dismiss", () => outcomes.delete(app) && redraw(), { class: "btn quiet" }))),
    errors.map((line) => h("div.error", line)), notes.length ? h("ul.notes", notes.map((line) => h("li", line))) : null,
    undo ? h("p.doc", "To undo it later, restore the snapshot under Deployments, or run: ", h("code", undo)) : null);
}

export async function databaseTab(root, app) {
  let databases = [];
  let shown;
  let wasBusy = false;
  let reads = 0;
  const list = h("div.stack");
  const cards = new List(list, card);
  const result = h("div", { role: "status" });
  const none = empty(`${app} has no database yet.`);
  const more = button("Add a database", () => add(app, databases.map(({ engine }) => engine), read), { picture: "plus" });
  async function read() {
    const id = reads += 1;
    const all = (await request("GET", "/databases")).databases;
    if (id === reads) databases = all.filter((item) => item.app === app);
    redraw();
  }
  const reread = () => read().catch(showLoadError);
  await read();
  root.append(h("div.heading", h("h2", "Databases"), h("div.actions", more)), result, list, none);
  return {
    draw() {
      if (wasBusy && !actions.work.has(app)) reread();
      wasBusy = actions.work.has(app);
      cards.update(databases, ({ engine }) => engine);
      show(list, databases.length);
      show(none, !databases.length);
      show(more, ENGINES.some(([engine]) => databases.every((item) => item.engine !== engine)));
      if (shown !== outcomes.get(app)) {
        shown = outcomes.get(app);
        result.replaceChildren(...(shown ? [outcomeCard(app, shown)] : []));
      }
      show(result, shown);
    },
    close: reloadOn("configured", app, reread),
  };
}
