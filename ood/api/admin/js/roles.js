// The access of a user or token: its description, and the fields that choose it.

import { h, show } from "./dom.js";
import { sorted } from "./live.js";
import { checkField, newId } from "./ui.js";

const ROLES = [
  { name: "Viewer", isLimited: true, readOnly: true, doc: "Sees the status and logs of the apps that you choose." },
  { name: "Developer", isLimited: true, readOnly: false, doc: "Also deploys those apps and sets their variables, and so can read all their data." },
  { name: "Read-only user", isLimited: false, readOnly: true, doc: "Sees the status and logs of all apps and the server, but no settings." },
  { name: "Administrator", isLimited: false, readOnly: false, doc: "Can do everything. This equals root access to the server." },
];

const roleOf = ({ apps, readOnly }) => ROLES.find((role) => role.isLimited === Boolean(apps) && role.readOnly === Boolean(readOnly));

export function accessText(access) {
  const scope = access.metrics ? [...access.apps, "the metrics"] : access.apps;
  return roleOf(access).name.toLowerCase() + (scope ? ` of ${scope.join(", ") || "no app"}` : "") + (access.shell ? ", with files and commands" : "");
}

export const shellField = (isAllowed = false) =>
  checkField("shell", "Files and commands", isAllowed, "Also browses and changes the apps' files, and runs commands, inside each app's sandbox.");

/** A field for `{ apps, readOnly, shell }`, which `get()` returns. `apps` is null for the whole server. Only a `current` role is preselected. */
export function roleField(current, { alwaysLimited = false } = {}) {
  let chosen = current && roleOf(current);
  const names = new Set([...current?.apps ?? [], ...sorted().filter((app) => !app.previewOf).map((app) => app.name)]);
  const boxes = [...names].map((value) => h("input", { type: "checkbox", value, checked: current?.apps?.includes(value) }));
  const appList = h("fieldset.roles", { hidden: !chosen?.isLimited }, h("legend", "Apps"),
    h("div.choices", boxes.map((box) => h("label.inline", box, box.value))));
  const shell = shellField(current?.shell);
  const isDeveloper = () => chosen?.isLimited && !chosen.readOnly;
  show(shell.node, isDeveloper());
  const options = ROLES.filter((role) => role.isLimited || !alwaysLimited).map((role) => {
    const id = newId("role");
    const onchange = () => {
      show(appList, (chosen = role).isLimited);
      show(shell.node, isDeveloper());
    };
    return h("div.field.check", h("input", { type: "radio", name: "role", id, checked: role === chosen, autofocus: role === chosen, "aria-describedby": `${id}-doc`, onchange }),
      h("label", { for: id }, role.name), h("p.doc", { id: `${id}-doc` }, role.doc));
  });
  return {
    name: "role",
    node: h("div.stack", h("fieldset.roles", h("legend", "Role"), options), appList, shell.node),
    fault() {}, // the API has no such key
    get() {
      if (!chosen) throw new Error("Choose a role.");
      const apps = chosen.isLimited ? boxes.filter((box) => box.checked).map((box) => box.value) : null;
      if (apps?.length === 0) throw new Error("Choose at least one app.");
      return { apps, readOnly: chosen.readOnly, shell: isDeveloper() && shell.control.checked };
    },
  };
}
