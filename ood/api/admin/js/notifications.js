// The Notifications view: webhooks and programs that receive events.

import { request } from "./api.js";
import { h, text } from "./dom.js";
import { count } from "./format.js";
import { apps, reloadOn } from "./live.js";
import { button, customCell, dialog, empty, field, grid, heading, showError, textInput, toast } from "./ui.js";

const KINDS = { "": "events that may need attention", "errored,recovered": "only outages and recoveries", all: "everything" };

const targetName = (target) => target.webhook || target.command.join(" ");

function add(targets, save) {
  const webhook = field("webhook", "Webhook", textInput("https://hooks.slack.com/services/…"), "The URL that Slack, Discord, Mattermost or another chat gives you.");
  const command = field("command", "Or a program on this server", textInput("/usr/local/bin/page --urgent"), "It gets the event as JSON.");
  const events = field("events", "Events", h("select", Object.entries(KINDS).map(([value, label]) => h("option", { value }, label))));
  const app = field("apps", "Apps", h("select", h("option", { value: "" }, "all apps"), [...apps.keys()].sort().map((name) => h("option", name))));
  dialog({
    title: "Add a notification", ok: "Add", fields: [webhook, command, events, app],
    submit: async () => {
      const target = {};
      if (webhook.control.value.trim()) target.webhook = webhook.control.value.trim();
      if (command.control.value.trim()) target.command = command.control.value.trim().split(/\s+/);
      if (events.control.value) target.events = events.control.value.split(",");
      if (app.control.value) target.apps = [app.control.value];
      try {
        await save([...targets(), target]);
      } catch (problem) {
        for (const fault of problem.faults ?? []) Object.assign(fault, { key: target.webhook ? "webhook" : "command", allowed: "" });
        throw problem;
      }
      toast("Added. Send a test message to see whether it arrives");
    },
  });
}

export async function notificationsView(root) {
  let targets = [];
  const results = new Map();
  const save = async (notify) => {
    await request("PATCH", "/settings", { notify });
    await load();
  };
  const rowActions = customCell((row) => {
    const remove = button("Remove", () => save(targets.filter((target) => targetName(target) !== targetName(row))).then(() => toast("Removed"), showError),
      { class: "btn danger", "aria-label": `Remove ${targetName(row)}` });
    return [[remove], null];
  });
  const result = customCell((row) => {
    const cell = h("span");
    return [[cell], () => text(cell, results.get(targetName(row)) ?? "–")];
  });
  const table = grid("Notifications", "", [
    ["Target", "name", targetName],
    ["Events", "", ({ events = [] }) => KINDS[events.join(",")] ?? events.join(", ")],
    ["Apps", "", ({ apps: names = [] }) => names.join(", ") || "all"],
    ["Last test", "", result],
    ["", "acts", rowActions],
  ], targetName);
  const none = empty("No notifications yet. Add the webhook of your team's chat, and ood posts there when an app has a problem.");
  const test = button("Send a test message", async () => {
    test.disabled = true;
    try {
      const { results: outcomes } = await request("POST", "/notify/test");
      outcomes.forEach(({ error }, at) => results.set(targetName(targets[at]), error || "delivered"));
      table.update(targets);
      const failed = outcomes.filter((target) => target.error).length;
      if (!outcomes.length) toast("There are no notification targets yet");
      else toast(failed ? `${failed} of ${count(outcomes.length, "target")} not reached` : `${count(outcomes.length, "target")} notified`, failed ? "bad" : "ok");
    } catch (problem) {
      showError(problem);
    }
    test.disabled = false;
  });
  root.append(heading("Notifications", test, button("Add notification", () => add(() => targets, save), { class: "btn primary", picture: "plus" })), table.node, none);
  async function load() {
    targets = (await request("GET", "/settings")).notify.map((target) => ({ command: [], ...target }));
    table.update(targets);
    none.hidden = targets.length > 0;
  }
  await load();
  return { title: "Notifications", close: reloadOn("configured", "", () => load().catch(showError)) };
}
