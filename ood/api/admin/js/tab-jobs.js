// The Jobs tab: an app's cron jobs and background workers.

import { occupy } from "./actions.js";
import { appPath, request, rights } from "./api.js";
import { watchConfig } from "./app-config.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { tryAction } from "./failures.js";
import { bytes, dateTime, lastRun } from "./format.js";
import { showRuns } from "./job-runs.js";
import { veiled } from "./secrets.js";
import { button, customCell, empty, field, grid, stateCell, textInput, toast } from "./ui.js";

const total = ({ workers }, key) => workers.reduce((sum, worker) => sum + (worker[key] ?? 0), 0);
const commandField = (example) => field("command", "Command", textInput(example), "A shell command. It runs in the app's release, with its user, environment variables and data.");

const lastRunCell = (app) => customCell(({ name }) => {
  let runs = [];
  const last = h("span");
  const more = button("Recent runs", () => showRuns(app, name, runs), { class: "btn small", "aria-label": `Recent runs of ${name}` });
  return [h("div.actions", last, more), ({ job }) => {
    runs = job?.recentRuns ?? [];
    text(last, lastRun(job?.lastRun) || "–");
    show(more, runs.length);
  }];
});

/** `toFields` and `toEntry` convert between an entry of the setting and the values of the fields. */
const KINDS = [{
  kind: "cron", setting: "cronJobs", title: "Cron jobs", noun: "cron job", example: "invoices", purpose: "runs a command on a schedule",
  fields: () => [
    field("schedule", "Schedule", textInput("0 4 * * *"), "As in crontab: minute, hour, day, month, weekday."),
    commandField("npm run invoices"),
    field("timezone", "Time zone", textInput("the app's"), "Such as Europe/Berlin."),
  ],
  toFields: (entry) => entry,
  toEntry: (values) => ({ ...values, timezone: values.timezone || undefined }),
  columns: (app) => [
    ["Schedule", "", ({ job }) => job?.schedule ?? ""],
    ["Next run", "whole", ({ job }) => (job?.nextRun ? dateTime(job.nextRun) : "–")],
    ["Last run", "whole", lastRunCell(app)],
  ],
}, {
  kind: "worker", setting: "backgroundWorkers", title: "Background workers", noun: "background worker", example: "mailer", purpose: "runs all the time, such as a queue consumer",
  fields: () => [commandField("node mailer.js")],
  toFields: (command) => ({ command }),
  toEntry: ({ command }) => command,
  columns: () => [["Crashes", "n", (task) => total(task, "restarts")], ["Memory", "n", (task) => bytes(total(task, "memoryBytes"))]],
}];

const reason = ({ job, workers, trouble }) => [job ? job.lastRun?.reason : workers[0]?.reason, ...trouble].filter(Boolean).join("; ");

/** Change the task `existing`, or add one; `offered` are the first values of a new one's fields. */
function edit({ setting, noun, example, fields: makeFields, toFields, toEntry }, config, existing, offered = {}) {
  const name = field("name", "Name", textInput(example), "It marks the output in the app's log.");
  const fields = makeFields();
  const stored = existing ? config.values[setting][existing] : null;
  for (const item of [name, ...fields]) item.control.value = (stored ? toFields(stored) : offered)[item.name] ?? "";
  const chosenName = () => existing ?? name.control.value.trim();
  return dialog({
    title: existing ? `Change ${existing}` : `Add a ${noun}`, ok: existing ? "Save" : "Add", fields: existing ? fields : [name, ...fields],
    allowed: () => chosenName() && fields.every((item) => item.name === "timezone" || item.control.value.trim()),
    submit: async () => {
      const task = chosenName(), key = `${setting}.${task}`;
      if (!existing && Object.hasOwn(config.values[setting], task)) throw new Error(`The ${noun} ${task} already exists.`);
      const values = Object.fromEntries(fields.map((item) => [item.name, item.control.value.trim()]));
      await config.save({ [key]: toEntry(values), ifUnchanged: { [key]: stored } }).catch((problem) => {
        // The rest of a fault describes the setting's JSON, which this form hides.
        throw problem.faults?.length ? new Error(problem.faults[0].problem) : problem;
      });
      toast(`${task} saved`);
    },
  });
}

/** Open the form for the task that a remedy offers. */
export async function offerTask({ kind, app, target: name, settings }) {
  const config = await watchConfig(app), chosen = KINDS[kind === "add_cron_job" ? 0 : 1];
  const offered = { name, ...Object.fromEntries(settings.map(({ key, value }) => [key, value])) };
  edit(chosen, config, Object.hasOwn(config.values[chosen.setting], name) ? name : undefined, offered).addEventListener("close", config.close);
}

const confirmRemoval = ({ setting, noun }, config, task) => dialog({
  title: `Remove the ${noun} ${task}?`, ok: "Remove", tone: "danger", body: h("p", "If it is running, it is stopped."),
  submit: async () => {
    await config.save({ [`${setting}.${task}`]: null });
    toast(`${task} removed`);
  },
});

const run = (app, task) => occupy(app, `Running ${task}`, () => tryAction(`Running ${task}`, async () => {
  const { tasks } = await request("POST", appPath(app, "cron", task, "run"));
  const { state, job } = tasks.find(({ kind, name }) => kind === "cron" && name === task);
  const outcome = (!["launching", "online"].includes(state) && job.lastRun?.outcome) || "is running";
  toast(`${task} ${outcome}`, "ok", "Its output is under Recent runs.");
}, { app }));

function taskList(app, kind, config) {
  const commandCell = customCell(({ name }) => {
    const code = h("code");
    return [veiled(`the command of ${name}`, code).node, () => text(code, kind.toFields(config.values[kind.setting][name])?.command ?? "")];
  });
  const actionCell = customCell(({ name }) => {
    const runButton = button("Run now", () => run(app, name), { "aria-label": `Run ${name} now` });
    return [[
      runButton,
      button("Change", () => edit(kind, config, name), { "aria-label": `Change ${name}` }),
      button("Remove", () => confirmRemoval(kind, config, name), { class: "btn danger", "aria-label": `Remove ${name}` }),
    ], (task) => show(runButton, task.job && task.running)];
  });
  const table = grid(kind.title, "tasks", [
    ["Name", "name", (task) => task.name], ["State", "whole", stateCell((task) => task.state, reason)], ...kind.columns(app),
    ...rights.mayDevelop ? [["Command", "source", commandCell], ["", "acts", actionCell]] : [],
  ], (task) => task.name);
  const none = empty(`None yet. A ${kind.noun} ${kind.purpose}.`);
  const add = button(`Add ${kind.noun}`, () => edit(kind, config), { class: "btn develop", picture: "plus" });
  return {
    node: h("section.stack", h("div.heading", h("h2", kind.title), h("div.actions", add)), table.node, none),
    draw({ tasks = [] }) {
      const own = tasks.filter((task) => task.kind === kind.kind);
      table.update(own);
      show(none, !own.length);
    },
  };
}

export async function jobsTab(root, name) {
  const config = await watchConfig(name);
  const lists = KINDS.map((kind) => taskList(name, kind, config));
  const off = h("div.card.notice", "This app's cron jobs and background workers are turned off.",
    button("Turn them on", () => tryAction("Turning them on", () => config.save({ runTasks: null })), { class: "btn changes" }));
  root.append(off, ...lists.map(({ node }) => node));
  return {
    draw(app) {
      show(off, config.values.runTasks === false);
      for (const list of lists) list.draw(app);
    },
    close: config.close,
  };
}
