// The Plan tab: what the last deployment did, and what the next one will do.

import * as actions from "./actions.js";
import { appPath, request } from "./api.js";
import { jobView } from "./builds.js";
import { deployNow } from "./deploying.js";
import { h, text } from "./dom.js";
import { beginAction, showLoadError } from "./failures.js";
import { apps } from "./live.js";
import { dryRun, planView } from "./plan.js";
import { ariaDisable, button, empty, toast } from "./ui.js";

export async function planTab(root, name) {
  const title = h("h2");
  const status = h("span.summary", { role: "status" });
  const body = h("div.stack");
  const job = jobView(name);
  let loading = new AbortController();
  let answers = {};

  async function viewOf([app, plan]) {
    if (!plan.entries.length) return [empty("No release yet: the app runs from its own directory, as its settings say.")];
    const settings = await request("GET", appPath(app, "config"));
    async function save(key, value) {
      await request("PATCH", appPath(app), { [key]: value, ifUnchanged: key in settings ? { [key]: settings[key] } : {} });
      toast("Saved; it takes effect with the next deployment");
      showNext();
    }
    return [...app === name ? [] : [h("h3", app)], planView(app, plan, settings, save)];
  }

  /** Show the result of `getPlans(signal)`, unless a later call has overtaken it. */
  async function load(heading, getPlans) {
    loading.abort();
    const { signal } = (loading = new AbortController());
    const views = await Promise.all(Object.entries(await getPlans(signal)).map(viewOf));
    if (signal.aborted) return;
    text(title, heading);
    body.replaceChildren(...views.flat());
  }

  const showCurrent = () => load("Current release", async (signal) => ({ [name]: await request("GET", appPath(name, "plan"), undefined, signal) }));

  function showNext() {
    const { failed } = beginAction("Planning");
    load("Next deployment", async (signal) => {
      const result = await dryRun(appPath(name, "plan"), {}, status, signal);
      ({ answers = {} } = result);
      return result.plans;
    }).catch((problem) => {
      failed(problem);
      if (problem.name !== "AbortError") showCurrent().catch(showLoadError);
    });
  }

  const deployButton = button("Deploy now", () => {
    if (!actions.work.has(name)) deployNow(name, { answers });
  });
  root.append(h("div.heading", title, status, h("div.actions", button("Plan the next deployment", showNext), deployButton)), job.node, body);
  let shownRelease = apps.get(name).release;
  await showCurrent();
  return {
    draw({ release }) {
      if (release !== shownRelease) showCurrent().catch(showLoadError);
      shownRelease = release;
      ariaDisable(deployButton, actions.work.has(name));
      job.draw();
    },
    close: () => loading.abort(),
  };
}
