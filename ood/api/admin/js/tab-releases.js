// The Deployments tab: the list of deployments, the one in progress, and rehearsals.

import { jobView } from "./builds.js";
import { cloningView, startCloning } from "./cloning.js";
import { deploymentList } from "./deployments.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { ms } from "./format.js";
import { holeList } from "./holes.js";
import { button, factRows, field, textInput } from "./ui.js";

function rehearse(name) {
  const ref = field("ref", "Branch, tag or commit", textInput("the app's own branch"));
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

export async function releasesTab(root, name) {
  const list = await deploymentList(name, button("Rehearse", () => rehearse(name), { class: "btn changes" }));
  const parts = [cloningView(name, "rehearsal", rehearsalReport), jobView(name, { isAboveList: true }), list, holeList(name)];
  root.append(...parts.map(({ node }) => node));
  return { draw: (app) => parts.forEach((part) => part.draw(app)), close: list.close };
}
