// The Notifications view: who is told of problems.

import { request } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { showLoadError, tryAction } from "./failures.js";
import { count } from "./format.js";
import { apps, reloadOn } from "./live.js";
import { smtpFields } from "./smtp-fields.js";
import { button, customCell, empty, field, grid, heading, textInput, toast } from "./ui.js";

const TARGETS = "/notify/targets";
const KINDS = {
  email: { title: "Email", label: "Address", example: "ann@example.org", doc: "" },
  webhook: { title: "Chat", label: "Webhook", example: "https://hooks.slack.com/services/…", doc: "The URL that Slack, Discord or Mattermost gives you." },
  apprise: { title: "Telegram, ntfy, Teams and others", label: "Apprise URL", example: "tgram://TOKEN/CHAT", doc: "Needs the package apprise on this server." },
  heartbeat: { title: "Heartbeat", label: "Heartbeat URL", example: "https://hc-ping.com/…", doc: "ood pings this URL while it is healthy. healthchecks.io or Uptime Kuma alerts you when the pings stop." },
  command: { title: "Program on this server", label: "Program", example: "/usr/local/bin/page --urgent", doc: "It gets the event as JSON." },
};
const CHOICES = { attention: "problems and deployments", "problem,outage": "only problems", all: "everything" };
const EVENTS = { ...CHOICES, "": "each event that may need attention" };

const select = (options) => h("select", options.map(([value, label]) => h("option", { value }, label)));
const valueOf = (item) => item.control.value.trim();

function add(added) {
  const kind = field("kind", "Kind", select(Object.entries(KINDS).map(([name, { title }]) => [name, title])));
  const addresses = Object.entries(KINDS).map(([name, { label, example, doc }]) => field(name, label, textInput(example), doc));
  const mail = smtpFields("Leave empty to use the same one as the other addresses, or this server's own mail system.");
  const events = field("events", "Notify about", select(Object.entries(CHOICES)));
  const app = field("apps", "Apps", select([["", "all apps, and the server"], ...[...apps.keys()].sort().map((name) => [name, name])]));
  const arrange = () => {
    const chosen = valueOf(kind);
    for (const item of addresses) show(item.node, item.name === chosen);
    for (const item of [mail.server, mail.sender]) show(item.node, chosen === "email");
    for (const item of mail.login) show(item.node, chosen === "email" && valueOf(mail.server));
    for (const item of [events, app]) show(item.node, chosen !== "heartbeat");
  };
  const submit = async () => {
    const chosen = valueOf(kind);
    const address = valueOf(addresses.find((item) => item.name === chosen));
    const target = { [chosen]: chosen === "command" ? address.split(/\s+/) : address, ...(chosen === "email" && mail.values()) };
    if (!target.smtp?.host) delete target.smtp; // its login's fields are hidden
    if (chosen !== "heartbeat") Object.assign(target, { events: valueOf(events).split(","), apps: [valueOf(app)].filter(Boolean) });
    try {
      await request("POST", TARGETS, target);
    } catch (problem) {
      for (const fault of problem.faults ?? []) Object.assign(fault, { key: problem.invalidKey ?? chosen, allowed: "" });
      throw problem;
    }
    toast(chosen === "email" ? "Added. The mail server accepted a test message: check your inbox and spam folder" : "Added. The test succeeded");
    await added();
  };
  const fields = [kind, ...addresses, mail.server, ...mail.login, mail.sender, events, app];
  dialog({ title: "Add a notification channel", ok: "Test and add", fields, submit }).addEventListener("input", arrange);
  arrange();
}

export async function notificationsView(root) {
  const tested = new Set();
  const state = ({ id, error, waiting }) =>
    [error || (tested.has(id) && "test sent"), waiting && `${count(waiting, "message")} waiting`].filter(Boolean).join("; ") || "–";
  const rowActions = customCell((row) => {
    const label = `Remove ${row.target}${row.apps.length ? ` for ${row.apps.join(", ")}` : ""}`;
    const remove = () => dialog({
      title: `${label}?`, ok: "Remove", tone: "danger",
      body: h("p", row.kind === "heartbeat" ? "Its pings stop, so that service will raise an alert." : "It is no longer notified. To add it again, you need its address and any login."),
      submit: () => request("DELETE", `${TARGETS}/${row.id}`).then(load).then(() => toast("Removed")),
    });
    return [[button("Remove", remove, { class: "btn danger", "aria-label": label })], null];
  });
  const result = customCell(() => {
    const cell = h("span");
    return [[cell], (row) => text(cell, state(row))];
  });
  const table = grid("Notifications", "", [
    ["Channel", "name", ({ target, via }) => (via ? `${target} (through ${via})` : target)],
    ["Notified about", "", ({ kind, events }) => (kind === "heartbeat" ? "heartbeats" : EVENTS[events.join(",")] ?? events.join(", "))],
    ["Apps", "", ({ kind, apps: names }) => (kind === "heartbeat" ? "–" : names.join(", ") || "all")],
    ["Last attempt", "", result],
    ["", "acts", rowActions],
  ], ({ id }) => id);
  const none = empty("Nobody is notified of problems yet. Add your email address, or the webhook of your team's chat.");
  const test = button("Send a test message", async () => {
    test.disabled = true;
    await tryAction("Sending a test message", async () => {
      const { results } = await request("POST", "/notify/test");
      for (const { id, error } of results) tested[error ? "delete" : "add"](id);
      await load();
      const failed = results.filter(({ error }) => error).length;
      if (!results.length) toast("There are no notification channels yet");
      else toast(failed ? `${failed} of ${count(results.length, "channel")} not reached` : `Sent to ${count(results.length, "channel")}`, failed ? "bad" : "ok");
    });
    test.disabled = false;
  });
  root.append(heading("Notifications", test, button("Add channel", () => add(load), { class: "btn primary", picture: "plus" })), table.node, none);
  async function load() {
    const { targets } = await request("GET", TARGETS);
    table.update(targets);
    show(none, targets.every(({ kind }) => kind === "heartbeat"));
  }
  await load();
  return { title: "Notifications", close: reloadOn("configured", "", () => load().catch(showLoadError)) };
}
