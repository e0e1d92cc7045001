// The Deployments tab: deploy, rehearse, and the list of deployments.

import * as actions from "./actions.js";
import { appPath, rights } from "./api.js";
import { jobView } from "./builds.js";
import { cloningView, startCloning } from "./cloning.js";
import { archive, deploy, sourceOf } from "./deploying.js";
import { deploymentList } from "./deployments.js";
import { h } from "./dom.js";
import { ms } from "./format.js";
import { holeList } from "./holes.js";
import { ariaDisable, button, clearErrors, dialog, factRows, field, showError, showFaults, textInput } from "./ui.js";

function rehearse(name, typedRef) {
  const ref = field("ref", "Branch, tag or commit", textInput("the app's own branch"));
  ref.control.value = typedRef;
  dialog({
    title: `Rehearse an update of ${name}`, ok: "Rehearse", fields: [ref],
    body: h("p", `ood updates a temporary clone from the app's current source, and reports what happens to its data. ${name} is not updated.`),
    submit: () => startCloning(name, "rehearsal", { ref: ref.control.value.trim() || undefined }, { title: "Rehearsal", verb: "Rehearse" }),
  });
}

function rehearsalReport({ migrationMs, responses, gone, columns, rows, unchecked, compared, oldReleaseFault }) {
  const warning = (items) => items.length > 0 && h("b.warn", items.join(", "));
  const schema = compared ? " on the new schema" : "";
  const statuses = Object.entries(responses).map(([page, status]) => `${page} returns ${status}`).join(", ");
  return h("dl.facts", factRows({
    Migration: migrationMs === null ? "no release command ran" : ms(migrationMs),
    "Tables and columns dropped": compared && (warning(gone) || "none"),
    "Columns converted": warning(columns.filter((text) => !gone.some((column) => text.startsWith(`${column} (`)))),
    "Rows deleted": compared && (warning(rows) || "none"),
    "Not checked": warning(unchecked),
    "New release": statuses || "not started, because it doesn't serve requests",
    "Old release": statuses && (oldReleaseFault ? h("b.bad", `fails${schema}: ${oldReleaseFault}`) : `works${schema}`),
  }));
}

function deployForm(name) {
  const source = field("source", "Source", textInput("the app's current source"),
    "A git URL, or the path of a directory or archive on the server.");
  const ref = field("ref", "Branch, tag or commit", textInput(), "For git repositories; a commit's short ID is enough.");
  const build = field("build", "Run the package's build script", h("input", { type: "checkbox" }));
  const skip = field("snapshot", "Skip the snapshot", h("input", { type: "checkbox" }));
  const file = archive(source);
  const progress = h("span.summary", { role: "status" });
  const fields = [source, ref, file, build, skip];
  const submit = h("button.btn.primary", "Deploy");
  const rehearsal = button("Rehearse", () => rehearse(name, ref.control.value), { class: "btn changes" });
  let sending = false;
  const node = h("form.card.deploy", { novalidate: true, "aria-label": `Deploy ${name}`, onsubmit: async (event) => {
    event.preventDefault();
    if (actions.work.has(name) || sending) return;
    clearErrors();
    const body = {};
    if (ref.control.value.trim()) body.ref = ref.control.value.trim();
    if (build.control.checked) body.build = true;
    if (skip.control.checked) body.snapshot = "none";
    showFaults(fields, []);
    sending = true;
    ariaDisable(submit, true);
    try {
      const from = await sourceOf(source, file, progress);
      if (from) body.source = from;
      const { ended } = await deploy(name, appPath(name, "deploy"), body);
      if (ended === "succeeded") node.reset();
    } catch (problem) {
      const unmatched = showFaults(fields, problem.faults ?? []);
      if (unmatched.length || !problem.faults?.length) showError(problem);
    }
    sending = false;
  } }, h("h2", "Deploy"), h("div.fields", rights.isAdmin && source.node, ref.node), file.node, build.node, rights.isAdmin && skip.node,
  h("div.actions", submit, rehearsal, progress));
  return { node, draw: () => ariaDisable(submit, sending || actions.work.has(name)) };
}

export async function releasesTab(root, name) {
  const list = await deploymentList(name);
  const parts = [deployForm(name), cloningView(name, "rehearsal", rehearsalReport), jobView(name), holeList(name), list];
  root.append(...parts.map(({ node }) => node));
  return { draw: (app) => parts.forEach((part) => part.draw(app)), close: list.close };
}
