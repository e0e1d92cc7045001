// The access of a user or token: its description, and the fields that choose it.

import { h, show } from "./dom.js";
import { sorted } from "./live.js";
import { checkField, field } from "./ui.js";

export function accessText({ apps, readOnly }) {
  if (!apps) return readOnly ? "read-only" : "full";
  return `${readOnly ? "viewer" : "developer"} of ${apps.join(", ") || "no app"}`;
}

/** Fields for `{ apps, readOnly }`, which `get()` returns. `apps` is null for the whole server. */
export function accessFields({ apps = null, readOnly = false } = {}, { alwaysLimited = false } = {}) {
  const names = new Set([...apps ?? [], ...sorted().filter((app) => !app.previewOf).map((app) => app.name)]);
  const boxes = [...names].map((value) => h("input", { type: "checkbox", value, checked: apps?.includes(value) }));
  const scope = field("scope", "Access", h("select", !alwaysLimited && h("option", { value: "" }, "The whole server"),
    h("option", { value: "apps", selected: Boolean(apps) }, "Only some apps")));
  const choices = h("div", h("div.choices", { role: "group", "aria-label": "Apps" }, boxes.map((box) => h("label.inline", box, box.value))),
    h("p.doc", "A developer can deploy, restart, and set environment variables and commands, and can therefore read all of an app's data."));
  const viewer = checkField("readOnly", "Read-only: can't see settings or change anything", readOnly);
  const showChoices = () => show(choices, scope.control.value);
  scope.control.addEventListener("change", showChoices);
  scope.node.append(showChoices());
  return {
    fields: [scope, viewer],
    get() {
      const chosen = scope.control.value ? boxes.filter((box) => box.checked).map((box) => box.value) : null;
      if (chosen?.length === 0) throw new Error("Choose at least one app.");
      return { apps: chosen, readOnly: viewer.control.checked };
    },
  };
}
