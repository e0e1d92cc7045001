// The Releases tab: deploy, list and roll back, also to copies of the data.

import * as actions from "./actions.js";
import { appPath, request } from "./api.js";
import { buildList, jobView } from "./builds.js";
import { archive, deploy, sourceOf } from "./deploying.js";
import { h, icon, show } from "./dom.js";
import { bytes, dateTime } from "./format.js";
import { holeList } from "./holes.js";
import { redraw, reloadOn } from "./live.js";
import { ariaDisable, button, clearErrors, customCell, dialog, empty, field, grid, showError, showFaults, textInput } from "./ui.js";

function deployForm(name) {
  const source = field("source", "Source", textInput("the app's current source"),
    "A git URL, or the path of a directory or archive on the server.");
  const ref = field("ref", "Branch, tag or commit", textInput(), "For git repositories; a commit's short ID is enough.");
  const build = field("build", "Run the package's build script", h("input", { type: "checkbox" }));
  const file = archive(source);
  const progress = h("span.summary", { role: "status" });
  const fields = [source, ref, file, build];
  const submit = h("button.btn.primary", "Deploy");
  let sending = false;
  const node = h("form.card.deploy", { novalidate: true, "aria-label": `Deploy ${name}`, onsubmit: async (event) => {
    event.preventDefault();
    if (actions.work.has(name) || sending) return;
    clearErrors();
    const body = {};
    if (ref.control.value.trim()) body.ref = ref.control.value.trim();
    if (build.control.checked) body.build = true;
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
  } }, h("h2", "Deploy"), h("div.fields", source.node, ref.node), file.node, build.node, h("div.actions", submit, progress));
  return { node, draw: () => ariaDisable(submit, sending || actions.work.has(name)) };
}

/** A release's source, with its commit if it has one. */
const origin = customCell(({ source, commit }) => {
  if (!commit) return [[h("span", source)], null];
  return [[h("span", commit.message || "no message"), h("small.reason", `${commit.author}, ${commit.name.slice(0, 7)} of ${source}`)], null];
});

const REPLACING = "Newer data is replaced, but ood keeps a copy of it. Visitors wait during the restore.";
const reason = (copy) => `before ${copy.reason || "an update or a restore"}`;

const cautions = (copy) => [
  ...copy.gaps.map((gap) => `Not in that copy: ${gap.text}.`),
  copy.fuller && `The copy ${copy.fuller}, from a later attempt, has more.`,
  copy.doubtful && "An earlier failed update, which had no copy, may have changed that data.",
].filter(Boolean);

function content(name, copy) {
  const parts = copy.apps.filter((app) => app !== name);
  if (copy.partial) return parts.length ? `the database of ${parts.join(", ")}` : "its database";
  return [copy.apps.includes(name) && (copy.release || "its own directory"), ...parts].filter(Boolean).join(", ");
}

function copyList(name) {
  const confirm = (copy) => dialog({
    title: "Restore this copy?", ok: "Restore", tone: "danger",
    body: h("div", h("p", `${name} goes back to ${dateTime(copy.time)}, ${reason(copy)}. ${REPLACING}`),
      cautions(copy).map((text) => h("p", text))),
    submit: async () => void actions.restoreCopy(name, copy),
  });
  const rowActions = customCell((copy) => {
    const act = button("Restore", () => confirm(copy), { "aria-label": `Restore the copy ${copy.name}` });
    return [[act], () => {
      act.disabled = actions.work.has(name);
    }];
  });
  const table = grid("Copies", "", [["Copy", "name", (copy) => copy.name], ["Made", "", (copy) => dateTime(copy.time)],
    ["Reason", "", reason], ["Content", "", (copy) => content(name, copy)], ["Size", "", (copy) => bytes(copy.size)],
    ["", "acts", rowActions]], (copy) => copy.name);
  const node = show(h("section", h("div.heading", h("h2", "Copies of its data")), table.node), false);
  return {
    node,
    draw(copies) {
      table.update(copies);
      show(node, copies.length > 0);
    },
  };
}

export async function releasesTab(root, name) {
  const form = deployForm(name);
  const job = jobView(name);
  const buildHistory = buildList(name);
  const holes = holeList(name);
  const kept = copyList(name);
  const none = show(empty("No releases yet: the app runs from its own directory."), false);
  const confirmRollback = (release, label) => {
    const fitting = copies.filter((item) => !item.partial && (item.release || "cwd") === release);
    const copy = fitting.find((item) => item.previous) ?? fitting[0];
    const data = copy && field("data", "Also restore its data", h("input", { type: "checkbox" }),
      [`As of ${dateTime(copy.time)}, ${reason(copy)}.`, REPLACING, ...cautions(copy)].join(" "));
    dialog({
      title: "Roll back?", ok: "Roll back", fields: data ? [data] : [],
      body: h("p", `${name} switches to ${label} without interruption.`),
      submit: async () => void (data?.control.checked ? actions.restoreCopy(name, copy) : actions.rollback(name, release)),
    });
  };
  const rowActions = customCell(({ name: release }) => {
    const current = h("span.badge.ok", icon("online"), "current");
    const act = button("Roll back", () => confirmRollback(release, release), { "aria-label": `Roll back to ${release}` });
    return [[current, act], (item) => {
      show(current, item.current);
      show(act, !item.current);
      act.disabled = actions.work.has(name);
    }];
  });
  const table = grid("Releases", "", [["Release", "name", (item) => item.name], ["Created", "", (item) => dateTime(item.time)],
    ["Source", "source", origin], ["", "acts", rowActions]], (item) => item.name);
  const cwd = button("Run from its own directory", () => confirmRollback("cwd", "its own directory"), { hidden: true });
  root.append(form.node, job.node, holes.node,
    h("div.heading", h("h2", "Releases"), h("div.actions", cwd)), table.node, none, kept.node, buildHistory.node);
  let releases = null;
  let copies = [];
  let directory = "";
  let shownRelease = null;
  let closed = false;
  async function load() {
    try {
      const lists = ["releases", "copies"].map((list) => request("GET", appPath(name, list)));
      [{ releases }, { copies }] = await Promise.all(lists);
      redraw();
    } catch (problem) {
      if (!closed) showError(problem);
    }
  }
  const unsubscribe = reloadOn("deploy", name, load);
  if (document.documentElement.dataset.access === "write") ({ cwd: directory } = await request("GET", appPath(name, "config")));
  await Promise.all([load(), buildHistory.load()]);
  return {
    draw(app) {
      if (shownRelease !== null && shownRelease !== app.release) load();
      shownRelease = app.release;
      form.draw();
      job.draw();
      holes.draw(app);
      // null until loaded, so that "No releases" isn't shown too early.
      if (releases) table.update(releases);
      kept.draw(copies);
      show(none, releases?.length === 0);
      show(cwd, app.release && directory);
      cwd.disabled = actions.work.has(name);
    },
    close() {
      closed = true;
      unsubscribe();
      buildHistory.close();
    },
  };
}
