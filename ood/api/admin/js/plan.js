// Shows a plan, and edits it through the settings that override its entries.

import { Problem, streamJson } from "./api.js";
import { askQuestion } from "./deploying.js";
import { dialog } from "./dialog.js";
import { h, text } from "./dom.js";
import { advice, summary } from "./plan-text.js";
import { remedyView } from "./remedies.js";
import { button, customCell, field, grid, textInput } from "./ui.js";

const SKIP = "skipDetected";
const STEPS = ["install", "build", "release", "start"];
export const SKIPPABLE = ["database", "variable", "secret", "edit"];
const SECRET_IN_USE = "Sessions and encrypted data may depend on a secret that is in use.";

const keyOf = ({ kind, name }) => (name ? `${kind}:${name}` : kind);

/** Plan a deployment, showing its steps in `status`. Returns `{ plans, answers }`. */
export async function dryRun(path, order, status, signal) {
  let last = {};
  try {
    await streamJson("POST", path, order, signal, (values) => {
      last = values.at(-1);
      text(status, last.step ?? "");
    });
  } finally {
    text(status, "");
  }
  if (last.result) return { ...last.result, answers: order.answers };
  if (last.error?.code !== "question") throw new Problem(0, last.error ?? { message: "ood exited before the plan was complete" });
  const answer = await askQuestion(last.error);
  if (answer === null) throw new DOMException("The plan needs an answer", "AbortError");
  return dryRun(path, { ...order, answers: { ...order.answers, [last.error.option]: answer } }, status, signal);
}

/** Add a row for each step that the plan lacks, so that it can be given a command. */
function withAllSteps(entries) {
  const ofKind = (kind) => entries.filter((entry) => entry.kind === kind);
  const steps = STEPS.flatMap((kind) => (ofKind(kind).length ? ofKind(kind) : { kind, evidence: "", setting: `${kind}Command` }));
  return [...new Set([...ofKind("node"), ...ofKind("directory"), ...steps, ...entries])];
}

function changeDialog({ kind, setting, value }, settings, save) {
  const isVariable = setting.startsWith("env.");
  const input = isVariable ? h("input", { type: kind === "variable" ? "text" : "password", autocomplete: "new-password" }) : textInput(value);
  const own = settings[setting] ?? "";
  if (!isVariable) input.value = typeof own === "object" ? JSON.stringify(own) : own;
  const doc = isVariable ? `It replaces the value that ood provides. ${kind === "secret" ? SECRET_IN_USE : ""}`
    : `${STEPS.includes(kind) ? "A shell command; none skips the step. " : ""}Leave it empty to let ood decide.`;
  dialog({
    title: `Change ${setting}`, ok: "Save", fields: [field(setting, setting, input, doc)],
    allowed: () => !isVariable || input.value !== "",
    submit: () => save(setting, isVariable ? input.value : input.value.trim() || null),
  });
}

/** One app's plan. `save(key, value)` changes one of its `settings`, and throws if that is refused. */
export function planView(name, { entries, findings = [] }, settings, save, canChange = () => true) {
  const skipped = settings[SKIP] ?? [];
  const listButton = (label, key, list) => button(label, () => dialog({
    title: `${label} ${key}?`, ok: label, submit: () => save(SKIP, list),
    body: h("p", "It takes effect with the next deployment.", key.startsWith("secret:") && list.includes(key) && ` ${SECRET_IN_USE}`),
  }), { class: "btn changes", "aria-label": `${label} ${key}` });
  const controls = (entry) => [
    entry.setting !== SKIP && button("Change", () => changeDialog(entry, settings, save), { class: "btn changes", "aria-label": `Change ${keyOf(entry)}` }),
    SKIPPABLE.includes(entry.kind) && !skipped.includes(keyOf(entry)) && listButton("Leave out", keyOf(entry), [...skipped, keyOf(entry)]),
  ];
  const table = grid(`Plan of ${name}`, "", [
    ["Entry", "name", (entry) => entry.kind],
    ["What ood does", "source", customCell((entry) => [entry.basis ? h("code", summary(entry)) : h("span.summary", "nothing")])],
    ["Evidence", "source", (entry) => `${entry.evidence}${entry.basis === "inferred" ? " (inferred)" : ""}`],
    ["", "acts", customCell((entry) => [canChange(entry) && controls(entry)])],
  ], keyOf);
  table.update(withAllSteps(entries));
  return h("div.stack", table.node,
    skipped.length + findings.length > 0 && h("div.card.stack", h("h3", "Not applied"),
      findings.map((item) => h("div.source", h(item.warning || item.isStep ? "p.warn" : "p", advice(item)), item.remedies.map(remedyView))),
      skipped.map((key) => h("div.actions", h("code.source", key), "is left out.", listButton("Include", key, skipped.filter((other) => other !== key))))));
}
