// The Backups view: status, contents and restore.

import { unlessUnsafe } from "./actions.js";
import { followSteps, request } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { showLoadError, tryAction } from "./failures.js";
import { bytes, dateTime } from "./format.js";
import { reloadOn } from "./live.js";
import { remedyView } from "./remedies.js";
import { forPage, forRole } from "./role-text.js";
import { serverLoss } from "./storage.js";
import { badge, button, customCell, empty, field, grid, heading, textInput, toast } from "./ui.js";

const DESCRIPTIONS = {
  good: "Backups run every night, and at each app's interval.",
  waiting: "The first backup hasn't run yet.",
  none: "Backups can't run, because restic is not installed. On the server, run: sudo ood backup",
  off: "Backups are off.",
  late: "The last good backup is too old.",
  failed: "The last backup, or its test, has failed.",
};

/** Badge labels that differ from the state's name. */
const BADGES = { waiting: "scheduled", none: "missing" };

/** What a restore can cover, by the value of `only`. */
const SCOPES = { "": "Everything", database: "Only the database", files: "Only the code and files" };

const facts = (status) => [
  ["Last success", status.good && dateTime(status.good)],
  ["Last attempt", status.tried && status.tried !== status.good && dateTime(status.tried)],
  ["Last restore test", status.checked && dateTime(status.checked)],
  ["Next", status.next && dateTime(status.next)],
  ["Repository", `${status.place}${status.sameMachine ? " (lost if this server fails)" : ""}${status.appendOnly ? " (append-only)" : ""}`],
  ...Object.entries(status.apps ?? {}).map(([name, backup]) => [`Losing this server costs ${name}`, serverLoss(name, backup)]),
  ...(status.excluded ?? []).map((name) => [`Losing this server costs ${name}`, serverLoss(name, {}) || "all data (backups is false)"]),
].filter(([, value]) => value);

const described = ({ app, text: what, hint }) => `${app || "the settings"}: ${forRole(what)}${forPage(hint ?? "") && ` (${forPage(hint)})`}`;
const gapText = (gap) => `Not in the backup: ${described(gap)}`;

const restoredLines = ({ times, otherParts, gaps, unrestored, results }, only) => [
  ...Object.entries(times).map(([name, time]) => `${only ? `Restored the ${only} of ${name}` : `${name} is restored`} as of ${dateTime(time)}.`),
  ...Object.entries(otherParts).map(([name, parts]) => `The components of ${name} keep their current data: ${parts.join(", ")}.`),
  ...gaps.map(gapText),
  ...unrestored.map((gap) => `Not restored: ${described(gap)}`),
  ...Object.values(results).flatMap(({ notes }) => notes.map(forRole)),
];

const undoViews = ({ results }) => Object.entries(results).filter(([, { undo }]) => undo).map(([app, { undo, copy }]) =>
  remedyView({ text: "To undo that", command: undo, actions: [{ kind: "restore_snapshot", app, target: copy }] }));

export async function backupsView(root) {
  const state = badge("stopped");
  const description = h("span");
  const reason = h("p.error", { hidden: true });
  const gapList = h("ul", { hidden: true, "aria-label": "Not in the backup" });
  const running = h("span.doc", { role: "status" });
  const factList = h("dl.facts.long");
  const outcome = h("div.card.stack", { hidden: true, role: "status" });
  const none = empty("No backups yet.");
  const table = grid("Backups", "", [
    ["Backup", "name", (item) => item.name],
    ["Time", "", (item) => dateTime(item.time)],
    ["Server", "optional", (item) => item.machine],
    ["Apps", "whole", (item) => item.sites.map(({ name }) => name).join(", ") || "settings only"],
    ["Size", "n", (item) => bytes(item.sites.reduce((sum, site) => sum + site.bytes, 0))],
    ["", "acts", customCell((item) => {
      const restoreButton = button("Restore", () => restore(item), { class: "btn changes", "aria-label": `Restore from ${item.name}` });
      return [[restoreButton], ({ sites }) => show(restoreButton, sites.length)];
    })],
  ], (item) => item.name + item.machine);

  const follow = async (path, body) => (await followSteps(path, body, (step) => text(running, `${step} …`))).result;
  const run = async (action, path, body, done, attempt = follow) => {
    for (const item of [backUp, test]) item.disabled = true;
    await tryAction(action, async () => done(await attempt(path, body)));
    text(running, "");
    for (const item of [backUp, test]) item.disabled = false;
    await load();
  };
  const backUp = button("Back up now", () => run("Backup", "/backups", undefined, ({ gaps }) => (gaps.length ? toast("Backup created, but it is incomplete", "bad") : toast("Backup complete"))), { class: "btn primary" });
  const test = button("Test latest backup", () => run("Testing the backup", "/backups/check", undefined, () => toast("The latest backup can be restored")));

  /** The result stays on the page, because it may contain things to do. */
  function showRestored(result, only) {
    const problems = [
      ...Object.entries(result.failed).map(([name, why]) => `${name} could not be restored: ${why}`),
      ...Object.entries(result.down).map(([name, why]) => `${name} is restored, but ${why}`),
    ];
    outcome.replaceChildren(...problems.map((line) => h("p.error", forRole(line))), ...restoredLines(result, only).map((line) => h("p", line)), ...undoViews(result));
    show(outcome, true).scrollIntoView({ block: "nearest" });
    if (problems.length) toast(problems[0], "bad");
    else if (result.gaps.length || result.unrestored.length) toast(`${result.sites.join(", ")} restored, but not completely`, "bad");
    else toast(`${result.sites.join(", ")} restored`, "ok", result.replaced.length ? "ood keeps a snapshot of the previous data" : "");
  }

  const restoreUnlessUnsafe = (path, body) => unlessUnsafe("Restore", async (anyway) => {
    const result = await follow(path, anyway ? { ...body, overwrite: body.sites } : body);
    if (anyway || !result.unsafe.length) return result;
    const message = result.unsafe.map((name) => result.causes?.[name] ?? result.failed[name]).join("; ");
    throw Object.assign(new Error(message), { code: "unsafe" });
  });

  function restore({ name, time, machine, sites }) {
    const site = field("site", "App", h("select", h("option", { value: "" }, "Choose an app"), sites.map((item) => h("option", item.name))), `ood takes a snapshot, then restores the app as of ${dateTime(time)}. Its components are not restored.`);
    const scope = field("only", "Data", h("select", Object.entries(SCOPES).map(([value, label]) => h("option", { value }, label))));
    dialog({
      title: `Restore from ${name}`, ok: "Restore", tone: "danger", fields: [site, scope], allowed: () => site.control.value !== "",
      submit: async () => {
        const only = scope.control.value || undefined;
        const body = { sites: [site.control.value], at: name, machine, only };
        run("Restore", "/backups/restore", body, (result) => showRestored(result, only), restoreUnlessUnsafe);
      },
    });
  }

  function changeLocation() {
    const place = field("place", "Repository", textInput("sftp://backup@nas/ood"), "A directory, sftp://USER@HOST/PATH, s3:HOST/BUCKET, rest:https://HOST/PATH or rclone:REMOTE:PATH.");
    const key = field("key", "Recovery key", h("input", { type: "password", autocomplete: "off" }), "Only needed if the repository already contains backups.");
    dialog({
      title: "Change the backup repository", ok: "Change", fields: [place, key],
      body: h("p", "ood creates a backup there immediately. Earlier backups stay where they are. In a cluster, all members get an off-site repository, with its key and credentials."),
      allowed: () => place.control.value.trim() !== "",
      submit: async () => {
        const status = await request("PUT", "/backups/place", { place: place.control.value.trim(), key: key.control.value });
        toast("Backup repository changed", "ok", "Keep a copy of the recovery key off this server: sudo ood backup key");
        for (const [name, reason] of Object.entries(status.notShared ?? {})) toast(`${name} doesn't back up there yet`, "warn", reason);
        load();
        if (status.state !== "off") backUp.click();
      },
    });
  }

  async function load() {
    try {
      const status = await request("GET", "/backups");
      state.set(BADGES[status.state] ?? status.state);
      text(description, forRole(DESCRIPTIONS[status.state] ?? ""));
      text(reason, status.state === "failed" ? forRole([status.error, status.hint].filter(Boolean).join(". ")) : "");
      show(reason, status.state === "failed");
      const { gaps = [] } = status;
      gapList.replaceChildren(...gaps.map((gap) => h("li", gapText(gap))));
      show(gapList, gaps.length);
      if (status.running && !backUp.disabled) text(running, `${status.running} …`);
      factList.replaceChildren(...facts(status).map(([name, value]) => h("div", h("dt", name), h("dd", value))));
      const { backups } = status.tried || Object.values(status.apps ?? {}).some(({ good }) => good) ? await request("GET", "/backups/saved") : { backups: [] };
      table.update(backups);
      show(none, !backups.length);
      show(test, backups.length);
    } catch (problem) {
      showLoadError(problem);
    }
  }
  root.append(heading("Backups", button("Change repository", changeLocation, { class: "btn changes" }), test, backUp),
    h("div.card.stack", h("div.heading", state.node, description, running), reason, gapList, factList), outcome, none, table.node);
  const unsubscribe = reloadOn("backup", null, load);
  await load();
  return { title: "Backups", close: unsubscribe };
}
