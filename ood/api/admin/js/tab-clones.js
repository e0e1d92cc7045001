// The Clones tab: an app's clones, and its previews.

import { rights } from "./api.js";
import { cloningView, startCloning } from "./cloning.js";
import { dialog } from "./dialog.js";
import { h, show } from "./dom.js";
import { appLink } from "./format.js";
import { sorted } from "./live.js";
import { nameCell, stateColumn } from "./overview.js";
import { previewList } from "./previews.js";
import { veiled } from "./secrets.js";
import { button, checkField, customCell, empty, factRows, field, grid, textInput } from "./ui.js";

function clone(original) {
  const name = field("name", "Name", textInput(original.includes(".") ? `staging.${original}` : `${original}-staging`));
  const ref = field("ref", "Branch, tag or commit", textInput("the current release"));
  const data = checkField("data", "Copy its files and databases", true);
  const secrets = checkField("secrets", "Copy its environment variables and secrets", true, "Replace production's keys before you give somebody access to the clone.");
  const start = checkField("start", "Start it", true, "Leave it stopped if it first needs other settings, such as a database of its own.");
  dialog({
    title: `Clone ${original}`, ok: "Clone", fields: [name, ref, data, secrets, start],
    body: h("p", `The clone has a password or a private link, runs no jobs, gets no backups, and can't connect to other servers. ${original} keeps serving.`),
    submit: () => {
      const order = { name: name.control.value.trim(), ref: ref.control.value.trim() || undefined, data: data.control.checked, secrets: secrets.control.checked, start: start.control.checked };
      return startCloning(original, "clones", order, { title: `Cloning to ${order.name}`, verb: "Clone" });
    },
  });
}

export function refresh(original, name) {
  dialog({
    title: `Refresh ${name}?`, ok: "Refresh", tone: "danger",
    body: h("p", `${name} gets the release and data of ${original} again, and then deploys its own branch. Its settings and env files stay, and a snapshot keeps its previous data.`),
    submit: () => startCloning(original, "clones", { name, refresh: true }, { title: `Refreshing ${name}`, verb: "Refresh" }),
  });
}

const login = ({ app, user, password }) => (password ? h("div.stack",
  h("dl.facts", factRows({ User: h("code", user), Password: veiled("the clone's password", h("code", password)).node })),
  h("p.doc", "The password is shown only now. You can change it in ", h("a", { href: appLink(app.name, "settings") }, "the clone's settings"), "."))
  : app.private ? h("p.doc", "The clone is private. Its link is on ", h("a", { href: appLink(app.name) }, "its page"), ".") : "");

export async function clonesTab(root, original) {
  const previews = await previewList(original);
  const job = cloningView(original, "clones", login);
  const table = grid("Clones", "", [
    ["Clone", "name", nameCell],
    stateColumn,
    ["", "acts", customCell(({ name }) => [button("Refresh", () => refresh(original, name), { class: "btn changes", "aria-label": `Refresh ${name}` })])],
  ], (app) => app.name);
  const none = empty(rights.isLimited ? "You don't have access to any clones of this app." : "No clones yet. A clone is an isolated copy of the app and its data, such as for staging.");
  const add = button("Clone", () => clone(original), { picture: "plus" });
  root.append(h("div.heading", h("h2", "Clones"), h("div.actions", add)), job.node, table.node, none, previews.node);
  return {
    draw(app) {
      const clones = sorted().filter(({ cloneOf, previewOf }) => cloneOf === original && !previewOf);
      table.update(clones);
      show(none, !clones.length);
      job.draw();
      previews.draw(app);
    },
    close: previews.close,
  };
}
