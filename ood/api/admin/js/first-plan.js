// The plan of an app that is being added, with the user's corrections.

import { appPath } from "./api.js";
import { h, show } from "./dom.js";
import { SKIPPABLE, dryRun, planView } from "./plan.js";

/** Settings that guide detection, so an order has them among its answers. */
const ANSWERS = ["directory", "script"];

/** Whether a new app's settings reach this entry of its API, which is a separate app. */
const reachesApi = ({ kind }) => [...SKIPPABLE, "release"].includes(kind);

function corrected(order, answered, settings) {
  const result = { ...order, answers: { ...order.answers, ...answered }, config: { ...order.config } };
  for (const [key, value] of Object.entries(settings)) {
    if (value !== null) result[ANSWERS.includes(key) ? "answers" : "config"][key] = value;
  }
  // A choice in the form replaces the answer to an earlier question.
  const { database } = order.answers.database === "ask" ? result.answers : order.answers;
  result.answers.database = database.split(",").filter((engine) => !settings.skipDetected?.includes(`database:${engine}`)).join() || "none";
  return result;
}

/** `status` shows the steps of a dry run, and `onPlanned(plans)` gets its result. */
export function firstPlan(status, onPlanned) {
  const node = h("section.stack", { hidden: true, "aria-label": "Plan" });
  let settings = {};
  let answered = {};
  let loading = new AbortController();

  async function load(app, order, changes = {}) {
    const wanted = { ...settings, ...changes };
    const sent = corrected(order, answered, wanted);
    const { plans, answers } = await dryRun(appPath(app, "first-plan"), sent, status, loading.signal);
    for (const [key, value] of Object.entries(answers)) if (value !== sent.answers[key]) answered[key] = value;
    settings = wanted;
    onPlanned(plans);
    const save = (key, value) => load(app, order, { [key]: value });
    node.replaceChildren(...Object.entries(plans).flatMap(([name, plan]) =>
      [h("h2", `Plan of ${name}`), planView(name, plan, settings, save, name === app ? undefined : reachesApi)]));
    show(node, true).scrollIntoView({ block: "nearest" });
  }

  return {
    node,
    load,
    corrected: (order) => corrected(order, answered, settings),
    reset() {
      loading.abort();
      [settings, answered, loading] = [{}, {}, new AbortController()];
      show(node, false);
    },
  };
}
