// The progress and result of operations that make a clone: cloning, refreshing and rehearsing.

import { describeWork, unlessUnsafe, work } from "./actions.js";
import { Problem, appPath, streamJson } from "./api.js";
import { applyMessages, elapsed, jobBody, newJob } from "./builds.js";
import { h, show, text } from "./dom.js";
import { duration } from "./format.js";
import { apps, redraw } from "./live.js";
import { askingAboutLosses } from "./losses.js";
import { badge, toast } from "./ui.js";
import { needsPage } from "./unsaved.js";

const BADGES = { "": ["launching", "running"], succeeded: ["online", "succeeded"] };
const LOST = { message: "The connection to ood was lost", hint: "See the history for the result" };

/** The last operation by API path. ood keeps no result, so it has to outlast its view. */
const jobs = new Map();

async function follow(app, path, order, title, onStart) {
  const job = { ...newJob(), title };
  const hasStarted = () => jobs.get(path) === job;
  try {
    await askingAboutLosses((losses) => streamJson("POST", `${path}?detached=true`, order, undefined, (values) => {
      if (!hasStarted() && values[0].error) throw new Problem(200, values[0].error);
      jobs.set(path, job);
      describeWork(app, title);
      applyMessages(job, values);
      onStart();
    }, losses));
  } catch (problem) {
    if (!hasStarted()) throw problem;
  }
  if (!job.ended) Object.assign(job, { ended: "interrupted", failure: LOST });
  work.delete(app);
  toast(`${title}: ${job.ended}`, job.result ? "ok" : "bad", job.failure?.message);
  redraw();
}

/** Resolve once the operation has started; throw if it is refused. Asks first if ood can't isolate the clone. */
export function startCloning(app, route, order, { title, verb }) {
  if (work.has(app)) throw new Error(`${app} is busy. Please wait until that has finished.`);
  return unlessUnsafe(verb, (unisolated) => new Promise((resolve, reject) => {
    needsPage(follow(app, appPath(app, route), { ...order, unisolated }, title, resolve)).then(resolve, reject);
  }), "unisolated");
}

/** An app's last operation on `route`; `report(result)` returns the node that replaces its steps. */
export function cloningView(app, route, report) {
  const title = h("h2"), state = badge("launching"), time = h("span.summary"), result = h("div"), body = jobBody();
  const node = h("section.card.job", { hidden: true }, h("div.heading", title, state.node, time), result, body.nodes);
  let shownResult;
  return {
    node,
    draw() {
      const job = jobs.get(appPath(app, route));
      // A clone's result and password end with the clone.
      const clone = job?.result?.app?.name;
      if (apps.has(clone)) job.wasListed = true;
      else if (job?.wasListed) jobs.delete(appPath(app, route));
      show(node, job && (!clone || apps.has(clone)));
      if (!job) return;
      text(title, job.title);
      state.set(...BADGES[job.ended] ?? ["errored", job.ended]);
      text(time, duration(elapsed(job)));
      if (job.result !== shownResult) result.replaceChildren(job.result ? report(job.result) : "");
      shownResult = job.result;
      show(result, job.result);
      body.draw(job.result ? { ...job, steps: [] } : job);
    },
  };
}
