// The view that adds an app from a git URL, npm or an uploaded archive.

import * as actions from "./actions.js";
import { appPath, request, sessionKey } from "./api.js";
import { jobView } from "./builds.js";
import { catalogView } from "./catalog.js";
import { archive, install, sourceOf } from "./deploying.js";
import { dialog } from "./dialog.js";
import { h, rendered, show, text } from "./dom.js";
import { beginAction } from "./failures.js";
import { firstPlan } from "./first-plan.js";
import { apps, builds, isProgram, isSite } from "./live.js";
import { databaseField, variablesField } from "./new-app.js";
import { appLink, siteUrls } from "./overview.js";
import { httpsObstacle, privateNotice } from "./privacy.js";
import { count } from "./format.js";
import { errorView, findingView } from "./remedies.js";
import { plannedApps } from "./remedy-settings.js";
import { askForTerms } from "./terms.js";
import { ariaDisable, button, field, heading, showFaults, textInput, toast } from "./ui.js";
import { unsaved } from "./unsaved.js";
import { variableForm } from "./variable-table.js";

/** The form, which outlasts navigation and a new login while it has input. */
let kept = null;

function addFromServer() {
  const name = field("name", "Name", textInput("shop.example.com"), "The host name it serves, or any single word.");
  const type = field("type", "Type", h("select", {},
    h("option", { value: "node" }, "Node.js app"),
    h("option", { value: "worker" }, "Background worker (no port)"),
    h("option", { value: "job" }, "Scheduled job"),
    h("option", { value: "static" }, "Static files"),
    h("option", { value: "proxy" }, "Other servers (reverse proxy)")));
  const cwd = field("cwd", "Directory", textInput("/srv/shop"), "Its path on this server.");
  const script = field("script", "Script", textInput("server.js"), "The file to run, relative to the directory.");
  const upstreams = field("upstreams", "Servers", textInput("10.0.0.5:8080, 10.0.0.6:8080"), "Addresses, separated by commas.");
  const port = field("port", "Port", textInput("assigned"), "The port it listens on, passed to it as PORT.");
  const schedule = field("schedule", "Schedule", textInput("0 4 * * *"), "Minute, hour, day, month and weekday, as in cron.");
  const variables = variablesField();
  const database = databaseField(["", "None"]);
  const startNow = field("start", "Start it now", h("input", { type: "checkbox", checked: true }));
  const showFieldsForType = () => {
    const kind = type.control.value;
    cwd.node.hidden = kind === "proxy";
    script.node.hidden = variables.node.hidden = database.node.hidden = !isProgram({ type: kind });
    port.node.hidden = kind !== "node";
    schedule.node.hidden = kind !== "job";
    startNow.node.hidden = kind === "job";
    upstreams.node.hidden = kind !== "proxy";
  };
  type.control.addEventListener("change", showFieldsForType);
  showFieldsForType();
  dialog({
    title: "Add an app", ok: "Add", fields: [name, type, cwd, script, port, upstreams, schedule, variables, database, startNow],
    submit: async () => {
      const body = { name: name.control.value.trim() };
      if (type.control.value !== "node") body.type = type.control.value;
      for (const item of [cwd, script, port, upstreams, schedule]) {
        if (!item.node.hidden && item.control.value.trim()) body[item.name] = item.control.value.trim();
      }
      if (!variables.node.hidden && Object.keys(variables.get()).length) body.env = variables.get();
      const { changed } = await request("POST", "/apps", body);
      try {
        if (!database.node.hidden && database.control.value) await request("POST", appPath(body.name, "databases"), { engine: database.control.value });
      } catch (problem) {
        throw Object.assign(problem, { message: `${body.name} was added, but has no database and was not started: ${problem.message}` });
      }
      toast(changed === false ? `${body.name} already exists with these settings` : `${body.name} added`);
      location.hash = `#/apps/${encodeURIComponent(body.name)}`;
      if (startNow.control.checked && !startNow.node.hidden) actions.start(body.name);
    },
  });
}

/** Return a new app's title and tone, and the tab that explains a failure. A crash counts even if it comes after the start. */
function verdict(name, { app, notStarted }) {
  const isCrashed = actions.isCrashed(app) || actions.isCrashed(apps.get(name));
  if (notStarted && app.state === "online" && !isCrashed) return [`${name} is installed, but doesn't work`, "bad", "log"];
  if (notStarted || isCrashed) return [`${name} is installed, but doesn't start`, "bad", "deaths"];
  const steps = app.remarks?.filter(({ isStep }) => isStep).length;
  if (steps) return [`${name} has ${count(steps, "step")} left`, "warn"];
  return [`${name} is ${app.job ? "scheduled" : isSite(app) ? "online" : "running"}`, "ok"];
}

/** A public app's links, and why they have no HTTPS yet. */
function addresses(app) {
  const obstacle = httpsObstacle(app.certificate);
  return [h("p.urls", siteUrls(app).map((url) => h("a", { href: url, target: "_blank", rel: "noopener noreferrer" }, url))),
    obstacle && h("div.actions", obstacle, app.certificate.needsTerms && button("Set up HTTPS", askForTerms, { class: "btn primary" }))].filter(Boolean);
}

function resultContent(name, job, entrances, [title, tone, whyTab]) {
  const link = (label, tab) => h("a.btn", { href: appLink(name, tab) }, label);
  const { app, notStarted } = job;
  if (tone === "bad") {
    const remedies = notStarted?.remedies?.filter(({ actions }) => actions?.[0]?.kind !== "why"); // it has a link below
    return [h("h2", title), notStarted && h("div.error", errorView({ ...notStarted, hint: "", remedies })),
      h("div.actions", link("See why", whyTab), link("Environment variables", "env"), isProgram(app) && link("Database", "database"))];
  }
  return [h("h2", title), ...(app.remarks ?? []).map(findingView), ...entrances, h("div.actions", link("View app"))];
}

function addForm() {
  const name = field("name", "Name", textInput("shop.example.com"), "The host name visitors use, or any single word.");
  const source = field("source", "Source", textInput("https://github.com/me/shop.git"),
    "A well-known app from below, a git URL, npm:NAME for an app from npm, or the path of a directory or archive on the server.");
  const ref = field("ref", "Branch, tag or commit", textInput(), "For git repositories. Leave empty for the default branch.");
  const file = archive(source);
  const variables = variablesField();
  const database = databaseField(["ask", "Ask me if the app needs one"], ["none", "None"]);
  const fields = [name, source, ref, variables, database, file];
  const submit = h("button.btn.primary", "Install and start");
  const progress = h("span.summary", { role: "status" });
  const table = variableForm(progress);
  const plan = firstPlan(progress, table.draw);
  const planButton = button("Show the plan", () => attempt("Planning", async (app) => plan.load(app, await order())));
  // Corrections belong to one project.
  for (const { reset } of [plan, table]) {
    source.control.addEventListener("input", reset);
    file.control.addEventListener("change", reset);
  }
  const job = h("div");
  const result = h("section.card.stack", { hidden: true, "aria-label": "Result" });
  const privacy = privateNotice();
  const links = rendered(addresses);
  let view = null;
  let scrolledTo = null;
  let added = null;
  let planned = null;

  async function order() {
    const twice = Object.keys(table.get()).find((key) => Object.hasOwn(variables.get(), key));
    if (twice) throw Object.assign(new Error(), { faults: [{ key: "env", problem: `has ${twice}, which is also in the table below` }] });
    const env = { ...variables.get(), ...table.get() };
    const body = { answers: { database: database.control.value }, config: Object.keys(env).length ? { env } : {} };
    const from = await sourceOf(source, file, progress);
    if (from) body.source = from;
    if (ref.control.value.trim()) body.ref = ref.control.value.trim();
    return body;
  }

  async function add(app) {
    const body = plan.corrected(await order());
    if (!apps.has(app) && await table.offer(app, body)) {
      if (!form.isConnected) toast(`${app} is not installed yet`, "warn", "Add app is waiting for its environment variables.");
      return;
    }
    view = jobView(app);
    job.replaceChildren(view.node);
    const ended = await install(app, { ...body, start: true });
    if (!ended.app) return;
    form.reset();
    plan.reset();
    table.reset();
    variables.control.value = "[]";
    added = { app, job: ended, title: "" };
    draw();
    if (form.contains(document.activeElement) || (form.isConnected && document.activeElement === document.body)) result.querySelector(".actions a").focus();
  }

  function draw() {
    view?.draw();
    // The form fills a small screen.
    if (view && !view.node.hidden && view !== scrolledTo) (scrolledTo = view).node.scrollIntoView({ block: "nearest" });
    show(result, added);
    if (!added) return;
    const [title, tone, whyTab] = verdict(added.app, added.job);
    const latest = apps.get(added.app) ?? added.job.app;
    privacy.draw(latest);
    links.update(!latest.private && latest.urls.length && { urls: latest.urls, certificate: latest.certificate });
    if (title === added.title) return;
    added.title = title;
    result.className = `card stack outcome is-${tone}`;
    result.replaceChildren(...resultContent(added.app, added.job, [privacy.node, links.node], [title, tone, whyTab]).filter(Boolean));
  }

  /** Run `work(app)` for the form, and show its faults. */
  async function attempt(action, work) {
    if (submit.hasAttribute("aria-disabled")) return;
    const { failed } = beginAction(action);
    showFaults(fields, []);
    const app = name.control.value.trim();
    if (!app) {
      showFaults(fields, [{ key: "name", problem: "is missing" }]);
      return;
    }
    planned = [app, async (changes) => {
      if (actions.work.has(app)) throw new Error("Please wait until the installation has finished.");
      await plan.load(app, await order(), changes);
    }];
    plannedApps.set(...planned);
    added = null;
    show(result, false);
    for (const item of [submit, planButton]) ariaDisable(item, true);
    try {
      await work(app);
    } catch (problem) {
      text(progress, "");
      // Hide the build of an earlier app with this name, which would look like this one's result.
      view = null;
      job.replaceChildren();
      const unmatched = showFaults(fields, problem.faults ?? []);
      if (unmatched.length || !problem.faults?.length) failed(problem);
    }
    for (const item of [submit, planButton]) ariaDisable(item, false);
  }

  const form = h("form.card.stack", { novalidate: true, "aria-label": "Add an app", onsubmit: (event) => {
    event.preventDefault();
    attempt("Adding the app", add);
  } }, name.node, h("div.fields", source.node, ref.node), file.node, h("div.fields", variables.node, database.node), table.node,
  h("p.doc", "ood detects the framework, installs and builds the app, and runs it under its own user account. You can leave this page once the build has begun."),
  h("div.actions", submit, planButton, progress));
  const catalog = catalogView((chosen) => {
    source.control.value = chosen;
    ref.control.value = file.control.value = "";
    file.control.dispatchEvent(new Event("change"));
    name.control.focus();
  });
  const hasVariables = () => variables.control.value !== "[]" || Object.keys(table.get()).length > 0;
  const hasInput = () => hasVariables() || file.file || [name, source, ref].some(({ control }) => control.value);
  // A build's record has the name and source, but no variables.
  const isRecorded = () => builds.some(({ app }) => app === name.control.value.trim());
  unsaved.set(addForm, () => hasVariables() || (hasInput() && !isRecorded()));
  return {
    hasInput,
    isFor: (app) => name.control.value.trim() === app,
    fill(build) {
      name.control.value = build.app;
      source.control.value = build.source;
      ref.control.value = build.ref;
    },
    open(root) {
      if (planned) plannedApps.set(...planned);
      root.append(heading("Add an app", button("Add from this server", addFromServer)), form, plan.node, result, job, catalog);
    },
    draw,
  };
}

/** `again` names an app whose first build has failed. */
export async function addView(root, again = "") {
  if (!kept?.hasInput() || (again && !kept.isFor(again))) {
    const failed = again && await request("GET", appPath(again, "builds")).then((answer) => answer.builds[0], () => null);
    kept = addForm();
    if (failed) kept.fill(failed);
  }
  kept.open(root);
  function close() {
    plannedApps.clear();
    // Don't leave the input to the next user after a logout.
    if (!sessionKey()) kept = null;
  }
  return { title: "Add an app", draw: kept.draw, close };
}
