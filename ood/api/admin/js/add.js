// The view that adds an app from a git URL, npm or an uploaded archive.

import * as actions from "./actions.js";
import { appPath, sessionKey } from "./api.js";
import { jobView } from "./builds.js";
import { archive, deploy, sourceOf } from "./deploying.js";
import { h, show, text } from "./dom.js";
import { apps } from "./live.js";
import { appLink } from "./overview.js";
import { ariaDisable, button, clearErrors, field, heading, showError, showFaults, textInput } from "./ui.js";

/** Unsent input by field, kept across navigation and a new login. */
let draft = {};

export function addView(root) {
  const name = field("name", "Name", textInput("shop.example.com"), "The host name visitors use, or any single word.");
  const source = field("source", "Source", textInput("https://github.com/me/shop.git"),
    "A git URL, npm:NAME for an app from npm, or the path of a directory or archive on the server.");
  const ref = field("ref", "Branch, tag or commit", textInput(), "For git repositories. Leave empty for the default branch.");
  const file = archive(source);
  const fields = [name, source, ref, file];
  const textFields = [name, source, ref];
  for (const item of textFields) item.control.value = draft[item.name] ?? "";
  const submit = h("button.btn.primary", "Install and start");
  const progress = h("span.summary", { role: "status" });
  const job = h("div");
  const result = h("section.card.stack", { hidden: true, "aria-label": "Result" });
  let view = null;

  async function add(app) {
    const body = { start: true };
    const from = await sourceOf(source, file, progress);
    if (from) body.source = from;
    if (ref.control.value.trim()) body.ref = ref.control.value.trim();
    const { ended, app: created } = await deploy(app, appPath(app, "init"), body);
    if (ended !== "succeeded") return;
    form.reset();
    draft = {};
    const state = apps.get(app) ?? created;
    if (!["online", "scheduled", "idle"].includes((created ?? state).state)) {
      result.replaceChildren(h("h2", `${app} is installed, but doesn't start`),
        h("div.actions", h("a.btn", { href: appLink(app, "deaths") }, "See why"), h("a.btn", { href: appLink(app, "settings") }, "Settings")));
      showResult();
      return;
    }
    result.replaceChildren(h("h2", `${app} is online`),
      h("p.urls", state.urls.map((url) => h("a", { href: url, target: "_blank", rel: "noopener noreferrer" }, url))),
      h("div.actions", h("a.btn", { href: appLink(app) }, "View app")));
    showResult();
  }

  /** Show the result and move the focus to it. */
  function showResult() {
    show(result, true);
    if (form.contains(document.activeElement) || document.activeElement === document.body) result.querySelector(".actions a").focus();
  }

  const form = h("form.card.stack", { novalidate: true, "aria-label": "Add an app", onsubmit: async (event) => {
    event.preventDefault();
    if (submit.hasAttribute("aria-disabled")) return;
    clearErrors();
    showFaults(fields, []);
    const app = name.control.value.trim();
    if (!app) {
      showFaults(fields, [{ key: "name", problem: "is missing" }]);
      return;
    }
    view = jobView(app);
    job.replaceChildren(view.node);
    show(result, false);
    ariaDisable(submit, true);
    try {
      await add(app);
    } catch (problem) {
      text(progress, "");
      // Hide the build of an earlier app with this name, which would look like this one's result.
      view = null;
      job.replaceChildren();
      const unmatched = showFaults(fields, problem.faults ?? []);
      if (unmatched.length || !problem.faults?.length) showError(problem);
    }
    ariaDisable(submit, false);
  } }, name.node, h("div.fields", source.node, ref.node), file.node,
  h("p.doc", "ood detects the framework, installs and builds the app, and runs it under its own user account. You can leave this page in the meantime."),
  h("div.actions", submit, progress));
  root.append(heading("Add an app", button("Add from this server", actions.add)), form, job, result);
  function close() {
    // Don't leave the draft to the next user after a logout.
    draft = sessionKey() ? Object.fromEntries(textFields.map((item) => [item.name, item.control.value])) : {};
  }
  return { title: "Add an app", draw: () => view?.draw(), close };
}
