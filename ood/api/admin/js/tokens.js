// Named API tokens: list, add and revoke.

import { request } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show } from "./dom.js";
import { count, day } from "./format.js";
import { accessText, roleField, shellField } from "./roles.js";
import { copyDialog } from "./secrets.js";
import { button, customCell, empty, field, grid, textInput, toast } from "./ui.js";

const LIFETIMES_DAYS = [7, 30, 90, 365];
const DEFAULT_DAYS = 90;

function add(load) {
  const name = field("name", "Name", textInput("github"), "The history shows it.");
  const access = roleField(null, { alwaysLimited: true });
  const lifetime = field("seconds", "Expires", h("select",
    LIFETIMES_DAYS.map((days) => h("option", { value: days * 86400, selected: days === DEFAULT_DAYS }, `in ${count(days, "day")}`)), h("option", { value: "" }, "never")));
  dialog({
    title: "Add an API token", ok: "Add", fields: [name, access, lifetime],
    submit: async () => {
      const added = await request("POST", "/tokens", { name: name.control.value.trim(), seconds: Number(lifetime.control.value) || undefined, ...access.get() });
      copyDialog(`API token ${added.name}`, "Token", added.token, "Copy it now: ood stores only its hash. To deploy with it, see: ood help ci");
      await load();
    },
  });
}

function change({ name, shell }, load) {
  const allowed = shellField(shell);
  dialog({
    title: `Access of ${name}`, ok: "Change", fields: [allowed],
    submit: async () => {
      await request("PATCH", `/tokens/${encodeURIComponent(name)}`, { shell: allowed.control.checked });
      await load();
    },
  });
}

const rowActions = (load) => customCell(({ name }) => {
  let token;
  const access = button("Change access", () => change(token, load), { "aria-label": `Change access of ${name}` });
  const revoke = button("Revoke", () => confirmRevocation(name, load), { class: "btn danger", "aria-label": `Revoke ${name}` });
  return [[access, revoke], (latest) => show(access, !(token = latest).readOnly)];
});

const confirmRevocation = (name, load) => dialog({
  title: `Revoke ${name}?`, ok: "Revoke", tone: "danger", body: h("p", "The token stops working at once."),
  submit: async () => {
    await request("DELETE", `/tokens/${encodeURIComponent(name)}`);
    toast(`${name} revoked`);
    await load();
  },
});

export function tokenList() {
  const table = grid("API tokens", "", [
    ["Name", "name", (token) => token.name],
    ["Role", "source", accessText],
    ["Created", "", (token) => day(token.created)],
    ["Expires", "", (token) => (token.expired ? "expired" : token.expires ? day(token.expires) : "never")],
    ["", "acts", rowActions(load)],
  ], (token) => token.name);
  const none = empty("No API tokens yet. A token lets CI or a developer's computer deploy the apps that you choose.");
  async function load() {
    const { tokens } = await request("GET", "/tokens");
    table.update(tokens);
    show(none, !tokens.length);
  }
  const addButton = button("Add token", () => add(load), { picture: "plus" });
  return { node: h("section", h("div.heading", h("h2", "API tokens"), h("div.actions", addButton)), table.node, none), load };
}
