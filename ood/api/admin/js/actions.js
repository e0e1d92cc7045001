// Actions on an app, shared by the overview and the app's page.

import { appPath, followSteps, request } from "./api.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { tryAction } from "./failures.js";
import { redraw } from "./live.js";
import { findingView } from "./remedies.js";
import { forRole } from "./role-text.js";
import { toast } from "./ui.js";

/** The action in progress for each app, as a label such as "Restarting". */
export const work = new Map();

export function describeWork(name, doing) {
  work.set(name, doing);
  redraw();
}

/** Run `command` as the app's action in progress, and return its result; unless there is one already. */
export async function occupy(name, doing, command) {
  if (work.has(name)) return void toast(`${name} is busy: ${work.get(name).toLowerCase()}`, "bad", "Please wait until that has finished.");
  describeWork(name, doing);
  try {
    return await command();
  } finally {
    work.delete(name);
    redraw();
  }
}

export const isCrashed = (app) => Boolean(app?.running) && ["errored", "waiting-restart"].includes(app.state);
export const hasFault = ({ running, remarks }) => running && remarks?.some(({ severity }) => severity === "problem");

/** Report the findings in a command's response, which has the status `app`; `said` is what the command did. */
export function reportResult({ incomplete }, said, app) {
  const { notes = [], gaps = [] } = app.replaced ?? {};
  const remarks = (app.running && app.remarks) || [];
  const lines = [...gaps.map(({ text }) => `Not restored: ${text}.`), ...notes];
  const flaw = gaps.length ? "not completely" : isCrashed(app) ? "the app keeps crashing"
    : hasFault(app) && "the app has a problem";
  if (flaw) incomplete(`${said}, but ${flaw}`, [lines.map((line) => h("p", line)), remarks.map(findingView)]);
  else toast(said, "ok", [...lines, ...remarks.map(({ cause }) => cause)].join("\n"));
}

/** Run an action and report its result; `done` may depend on the app's new status. Returns whether it was done. */
export const runAction = (name, doing, done, command, changes = "workers") => occupy(name, doing, () => tryAction(doing, async (attempt) => {
  const app = await command();
  reportResult(attempt, `${name} ${typeof done === "string" ? done : done(app)}`, app);
  return true;
}, { app: name, changes }));

/** Call `attempt(overwrite)`; if the service names a risk, ask the user, and repeat it. Declining throws an AbortError. */
export async function unlessUnsafe(verb, attempt, code = "unsafe") {
  try {
    return await attempt(false);
  } catch (problem) {
    if (problem.code !== code) throw problem;
    await new Promise((resolve, reject) => {
      dialog({ title: `${verb} anyway?`, body: h("p", forRole(problem.message)), ok: `${verb} anyway`, tone: "danger", submit: async () => resolve() })
        .addEventListener("close", () => reject(new DOMException("declined", "AbortError")));
    });
  }
  return attempt(true);
}

const switchedTo = (release) => (app) => (app.running ? `now runs ${release}` : `is stopped; its next start runs ${release}`);
const post = (name, verb, body) => () => request("POST", appPath(name, verb), body);
export const postWithSteps = (name, doing, verb, body) =>
  followSteps(`${appPath(name, verb)}?steps=true`, body, (step) => describeWork(name, `${doing} – ${step}`));

export const start = (name) => runAction(name, "Starting", "started", post(name, "start"));
export const stop = (name) => runAction(name, "Stopping", "stopped", post(name, "stop"));
export const restart = (name) => runAction(name, "Restarting", "restarted", post(name, "restart"));
export const scale = (name, instances) =>
  runAction(name, "Scaling", "scaled", post(name, "scale", { instances }));
export const rollback = (name, release, label) =>
  runAction(name, "Rolling back", switchedTo(label), () => postWithSteps(name, "Rolling back", "rollback", { release }), "code");

export function restoreSnapshot(name, snapshot) {
  const done = snapshot.partial ? `has its earlier ${snapshot.filesOnly ? "files" : "database"}` : switchedTo(`${snapshot.release || "from its own directory"} with its earlier data`);
  const attempt = (overwrite) => postWithSteps(name, "Restoring", "rollback", { copy: snapshot.name, overwrite });
  return runAction(name, "Restoring", done, () => unlessUnsafe("Restore", attempt), "code");
}

export function confirmStop(name) {
  dialog({
    title: `Stop ${name}?`,
    body: h("p", "Workers finish the requests in progress. Visitors see an error page until you start it again."),
    ok: "Stop", tone: "danger",
    submit: async () => void stop(name),
  });
}
