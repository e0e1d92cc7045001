// An app's previews: list, enable and disable.

import { unlessUnsafe } from "./actions.js";
import { appPath, request, rights } from "./api.js";
import { watchConfig } from "./app-config.js";
import { webhook } from "./basic-settings.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { dateTime } from "./format.js";
import { isSite, sorted } from "./live.js";
import { nameCell, stateColumn } from "./overview.js";
import { veiled } from "./secrets.js";
import { button, checkField, empty, factRows, field, grid, textInput, toast } from "./ui.js";

const valueOf = ({ control }) => (control.type === "checkbox" ? control.checked : control.value.trim() || null);

function configure(name, { values, save }) {
  const branches = field("previewBranches", "Branches", textInput(), "Patterns such as feature/*,fix/*; * is every branch.");
  const originals = new Set([values.previewFrom ?? name, ...sorted().filter((app) => app.release && isSite(app) && !app.previewOf).map((app) => app.name)]);
  const domain = field("previewDomain", "Domain", textInput("the app's"), "Previews are its subdomains, so it needs a wildcard DNS record.");
  branches.control.value = values.previewBranches.join(",") || "*";
  domain.control.value = values.previewDomain ?? "";
  const fields = [
    branches,
    field("previewFrom", "Clone them from", h("select", [...originals].map((app) => h("option", { value: app === name ? "" : app }, app)))),
    checkField("previewData", "Copy its files and databases", values.previewData),
    checkField("previewSecrets", "Copy its environment variables and secrets", values.previewSecrets, "Anyone who can push can read everything in a preview."),
    domain,
  ];
  const token = field("forgeToken", "Token for commit statuses", h("input", { type: "password", autocomplete: "new-password", placeholder: values.forgeToken ? "unchanged" : "none" }),
    "From GitHub, GitLab, Gitea or Forgejo. With it, ood posts the link to each commit.");
  const byKey = (get) => Object.fromEntries(fields.map((item) => [item.name, get(item)]));
  dialog({
    title: `Previews of ${name}`, ok: "Save", fields: [...fields, token],
    // Without a pattern, all previews would be removed.
    allowed: () => /[^\s,]/.test(branches.control.value),
    submit: async () => {
      await request("GET", appPath(name, "push-hook")); // says why if no push can arrive
      const changes = { ...byKey(valueOf), forgeToken: valueOf(token) ?? undefined, ifUnchanged: byKey((item) => values[item.name]) };
      await unlessUnsafe("Enable", (previewUnisolated) => save(previewUnisolated ? { ...changes, previewUnisolated } : changes), "unisolated");
      toast("Previews are on");
    },
  });
}

const confirmDisabling = (name, config) => dialog({
  title: `Disable previews of ${name}?`, ok: "Disable", tone: "danger", body: h("p", "All previews are removed, with their data."),
  submit: async () => {
    await config.save({ previewBranches: null });
    toast("Previews are off");
  },
});

function rule(name, { previewBranches, previewFrom, previewData, previewSecrets }) {
  const having = (isCopied) => (isCopied ? "with" : "without");
  const clone = `a clone of ${previewFrom ?? name}, ${having(previewData)} its data and ${having(previewSecrets)} its secrets`;
  return `Branches that match ${previewBranches.join(", ")} get ${rights.isAdmin ? clone : "a preview"}.`;
}

export async function previewList(name) {
  const config = await watchConfig(name);
  const table = grid("Previews", "", [
    ["Preview", "name", nameCell], ["Branch", "source", (app) => app.previewBranch], stateColumn, ["Expires", "", (app) => dateTime(app.previewExpires)],
  ], (app) => app.name);
  const none = empty(), summary = h("p.summary.source"), password = h("code"), hook = h("div.setting.plain");
  const details = h("div.card.group", h("div.setting.plain", h("div.what", h("span.label", "Login"), h("p.doc", "For the visitors of all previews, except private ones: those have a link on their page.")),
    h("dl.value.facts", factRows({ User: h("code", "preview"), Password: veiled("the previews' password", password).node }))), rights.isAdmin && hook);
  const enable = button("", () => configure(name, config));
  const disable = button("Disable previews", () => confirmDisabling(name, config), { class: "btn danger" });
  const node = h("section.stack", h("div.heading", h("h2", "Previews"), h("div.actions", enable, disable)), summary, table.node, none, details);
  let hookLoading = null;
  return {
    node,
    draw(app) {
      const isOn = config.values.previewBranches?.length > 0;
      const previews = sorted().filter(({ previewOf }) => previewOf === name);
      show(node, isSite(app) && !app.previewOf);
      table.update(previews);
      show(none, !previews.length);
      text(none, isOn ? "No previews. Push a branch; if it gets none, the app's log says why."
        : "No previews. Once they are enabled, each pushed branch gets a clone at its own address.");
      text(enable, isOn ? "Change previews" : "Enable previews");
      for (const part of [disable, summary, details]) show(part, isOn);
      if (!isOn) return;
      text(summary, rule(name, config.values));
      text(password, config.values.previewPassword);
      if (rights.isAdmin) hookLoading ??= webhook(name, "push and delete").then((nodes) => hook.append(...nodes));
    },
    close: config.close,
  };
}
