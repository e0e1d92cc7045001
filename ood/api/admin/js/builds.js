// Build progress and history. Builds run in ood, so the page can also follow those that it didn't start.

import * as actions from "./actions.js";
import { appPath, request, rights, streamJson } from "./api.js";
import { dialog } from "./dialog.js";
import { List, attribute, h, rendered, show, text } from "./dom.js";
import { hasFailure, showLoadError, tryAction } from "./failures.js";
import { dateTime, duration, stripAnsi, taskText } from "./format.js";
import { apps, builds, live, redraw } from "./live.js";
import { changeLines } from "./plan-text.js";
import { errorView, remedyView } from "./remedies.js";
import { badge, button } from "./ui.js";

const LINES_KEPT = 400;

/** The last build seen for each app; it is followed even while another view is shown. */
const jobs = new Map();

export const newJob = (id = "") => ({ id, steps: [], tasks: [], notes: [], lines: [], lost: 0, elapsed: 0, heard: performance.now(), ended: "", failure: null });
const path = (app, id) => appPath(app, "builds", id);

/** Apply a build's progress messages to `job`. */
export function applyMessages(job, values) {
  for (const value of values) {
    if (value.note) job.notes.push({ text: value.command ? value.note.replace(`: ${value.command}`, "") : value.note, command: value.command, actions: value.actions });
    else if (value.plan) job.notes.push(...changeLines(value.plan));
    else if (value.state) {
      job.ended = value.state;
      const { hint, details, remedies } = value;
      if (value.reason) job.failure = { message: value.reason, hint, details, remedies };
    } else if (value.error) Object.assign(job, { failure: value.error, ended: ["cancelled", "question"].includes(value.error.code) ? value.error.code : "failed" });
    else if (value.result) Object.assign(job, { ended: "succeeded", result: value.result });
    else if (value.app) Object.assign(job, { ended: "succeeded", app: value.app, notStarted: value.notStarted?.error });
    else {
      if (value.elapsedMs) Object.assign(job, { elapsed: value.elapsedMs, heard: performance.now() });
      if (value.step && job.steps.at(-1)?.step !== value.step) job.steps.push({ step: value.step, at: value.elapsedMs, isFinal: value.final });
      job.tasks = value.tasks ?? job.tasks;
      job.isMigrating ||= value.migrating;
      if (value.line) job.lines.push(value.line);
    }
  }
  if (job.lines.length > LINES_KEPT) job.lost += job.lines.splice(0, job.lines.length - LINES_KEPT).length;
  redraw();
}

/** Stream a build's messages from the start until it ends. */
async function read(app, job) {
  await streamJson("GET", path(app, job.id), undefined, undefined, (values) => applyMessages(job, values));
}

const reconnected = () => new Promise((resolve) => { live.addEventListener("again", resolve, { once: true }); });

/** After a lost connection, wait for ood and pick up the build again. */
async function resume(app, job) {
  job.failure = { message: "ood isn't responding", hint: "The build may still be running; this page reconnects when ood is back" };
  redraw();
  for (;;) {
    await reconnected();
    try {
      const [last] = (await request("GET", appPath(app, "builds"))).builds;
      if (!last) return Object.assign(job, { ended: "failed" });
      Object.assign(job, newJob(last.name));
      await read(app, job);
      if (job.ended) return job;
    } catch (problem) {
      if (problem.status === 404) return Object.assign(job, { ended: "failed" });
    }
  }
}

/** Start a build and follow it to its end. Throws if the request is refused. */
export async function begin(app, url, body, onStart, losses) {
  const job = newJob();
  try {
    await streamJson("POST", `${url}?detached=true`, body, undefined, (values) => {
      jobs.set(app, job);
      actions.work.set(app, "Deploying");
      applyMessages(job, values);
      onStart();
    }, losses);
  } catch (problem) {
    if (jobs.get(app) !== job) throw problem;
  }
  if (!job.ended) await resume(app, job);
  actions.work.delete(app);
  redraw();
  return job;
}

/** Attach to a running build that was started elsewhere, or before the page was reloaded. */
function attach(app) {
  const current = builds.find((entry_) => entry_.app === app);
  const known = jobs.get(app);
  if (!current || known?.id === current.name) return;
  if (known && !known.ended) {
    known.id = current.name;
    return;
  }
  const job = newJob(current.name);
  jobs.set(app, job);
  // Read-only users see the progress, but not the output.
  if (!rights.mayDevelop) job.readOnly = true;
  else read(app, job).catch((problem) => (problem.status ? showLoadError(problem) : jobs.delete(app)));
}

export async function dismiss(app) {
  await tryAction("Discarding the build", async () => {
    const [last] = (await request("GET", appPath(app, "builds"))).builds;
    if (last) await request("DELETE", path(app, last.name));
  });
}

const confirmCancel = (app, id) => dialog({
  title: "Cancel during a migration?", ok: "Cancel the deployment", cancel: "Let it finish", tone: "danger",
  body: h("p", "The migration isn't undone, and may stay half applied."),
  submit: async () => {
    const job = jobs.get(app);
    if (job?.id !== id || job.ended || job.steps.at(-1)?.isFinal) throw new Error("It is too late to cancel.");
    await dismiss(app);
  },
});

/** A build's record doesn't know whether the app works, so its best state is "built". */
const BADGES = { "": ["launching", "running"], running: ["launching", "running"], succeeded: ["built", "built"], cancelled: ["stopped", "cancelled"] };

/** Return the badge's state and label for a job; `now` is the app's latest status. */
export function outcome(job, now) {
  if (job.ended === "question") return ["waiting", rights.isAdmin ? "waiting for your answer" : "waiting for an administrator"];
  if (job.ended !== "succeeded") return BADGES[job.ended] ?? ["errored", job.ended];
  if (job.notStarted || actions.isCrashed(now)) return ["errored", "built, but the app doesn't work"];
  if (!job.app) return BADGES.succeeded;
  if (actions.hasFault(job.app)) return ["errored", "built, but the app has a problem"];
  return job.app.running ? ["online", "succeeded"] : ["built", "built, but not started"];
}

function taskRow({ task: name }) {
  const label = h("span");
  const bar = h("progress", { max: 1, "aria-label": name });
  return {
    node: h("div.progress", bar, label),
    update(task) {
      text(label, taskText(task));
      const share = task.totalBytes ? task.bytes / task.totalBytes : task.files / task.totalFiles;
      attribute(bar, "value", Number.isFinite(share) ? share : null);
    },
  };
}

/** Milliseconds since a build began; a step may be silent for minutes. */
export const elapsed = (job) => job.elapsed + (job.ended ? 0 : performance.now() - job.heard);

/** A build's steps, each with its duration, and its output. */
export function jobBody() {
  const steps = h("ol.steps");
  const tasks = h("div");
  const taskRows = new List(tasks, taskRow);
  const output = h("pre.log.output", { tabindex: "0", role: "region", "aria-label": "Command output" });
  const notes = h("ul.notes");
  const noteRows = new List(notes, (note) => ({ node: h("li", remedyView(note)) }));
  const failure = rendered((problem) => h("div.error", errorView(problem)));
  const stepRows = new List(steps, ({ step }) => {
    const at = h("small");
    const item = h("li", step, " ", at);
    return { node: item, update: (entry_) => { text(at, duration(entry_.took)); item.className = entry_.last ? "last" : ""; } };
  });
  return {
    nodes: [steps, tasks, notes, failure.node, output],
    draw(job) {
      job.steps.forEach((entry_, at) => Object.assign(entry_, {
        last: !job.ended && at === job.steps.length - 1,
        took: Math.max((job.steps[at + 1]?.at ?? elapsed(job)) - entry_.at, 0),
      }));
      stepRows.update(job.steps, (entry_) => `${entry_.at} ${entry_.step}`);
      show(steps, job.steps.length);
      taskRows.update(job.tasks, (task) => `${job.tasks.indexOf(task)} ${task.task}`);
      show(tasks, job.tasks.length && !job.ended);
      const shownNotes = job.ended === "question" && job.failure ? [...job.notes, { text: job.failure.message }] : job.notes;
      noteRows.update(shownNotes, (note) => note.text);
      show(notes, shownNotes.length);
      // A failed command's output was already streamed; that of the app's workers wasn't.
      const rest = job.failure?.code === "release" ? [] : (job.failure ?? job.notStarted)?.log ?? [];
      show(output, job.lines.length || rest.length);
      const atBottom = output.scrollHeight - output.scrollTop - output.clientHeight < 20;
      const allLines = [job.lost ? `… ${job.lost} earlier lines` : null, ...job.lines, ...rest];
      text(output, stripAnsi(allLines.filter((entry_) => entry_ !== null).join("\n")));
      if (atBottom) output.scrollTop = output.scrollHeight;
      failure.update(job.ended === "question" || job.isReported ? null : job.failure);
    },
  };
}

/**
 * An app's current or last build, with a Cancel button. Above the list of deployments, which has the rest, a build that
 * has ended shows only its notes and failure, and only until the user leaves.
 */
export function jobView(app, { isAboveList = false } = {}) {
  const state = badge("launching");
  const time = h("span.summary");
  const body = jobBody();
  const cancel = button("Cancel", async () => {
    if (jobs.get(app).isMigrating) return void confirmCancel(app, jobs.get(app).id);
    cancel.disabled = true;
    await dismiss(app);
    cancel.disabled = false;
  }, { class: "btn danger changes" });
  const node = h("section.card.job", { hidden: true, "aria-label": "Deployment" },
    h("div.heading", h("h2", "Deployment"), state.node, time, h("div.actions", cancel)), body.nodes);
  return {
    node,
    draw() {
      attach(app);
      const job = jobs.get(app);
      const current = builds.find((entry_) => entry_.app === app);
      const isBrief = isAboveList && job?.ended;
      if (isBrief) job.endedIn ??= node;
      const isSettled = job?.isReported && !hasFailure(app);
      show(node, !isSettled && (isBrief ? job.endedIn === node && !job.readOnly : job));
      if (!job) return;
      if (job.readOnly) Object.assign(job, { steps: current ? [{ step: current.step, at: current.elapsedMs }] : job.steps, ended: current?.state === "running" ? "" : current?.state ?? "succeeded" });
      state.set(...outcome(job, apps.get(app)));
      show(text(time, duration(elapsed(job))), !isBrief);
      body.draw(isBrief ? { ...job, steps: [], lines: job.failure ? job.lines : [] } : job);
      // A new app starts after its build has ended.
      show(cancel, !job.ended && current?.state === "running" && !job.steps.at(-1)?.isFinal);
    },
  };
}

const PENDING_TEXTS = {
  running: "The build is running, and continues if you leave this page.",
  question: "The build has a question. Add the app again to answer it.",
};

/** Stands in for the page of an app whose first build hasn't succeeded yet. */
export function pendingAppView(app) {
  const job = jobView(app);
  const dismissButton = button("Dismiss", async () => {
    await dismiss(app);
    location.hash = "#/";
  }, { class: "btn changes" });
  const retry = h("a.btn.primary.changes", { href: `#/add/${encodeURIComponent(app)}` }, "Add it again");
  const rowActions = h("div.actions", retry, dismissButton);
  const message = h("p.summary");
  return {
    node: h("div.stack", h("div.named", h("p.crumb", h("a", { href: "#/" }, "Apps")), h("h1", { tabindex: "-1" }, app)), message, job.node, rowActions),
    draw() {
      const state = builds.find((build) => build.app === app)?.state, running = state === "running";
      text(message, PENDING_TEXTS[state] ?? "The build failed.");
      job.draw();
      show(rowActions, !running);
    },
  };
}

/** Show the steps and output of a build that has ended. */
export async function showOutput(app, { name, time }) {
  const job = newJob(name), body = jobBody();
  await read(app, job);
  dialog({ title: `Deployment of ${dateTime(time)}`, body: body.nodes }).classList.add("wide");
  body.draw(job);
}
