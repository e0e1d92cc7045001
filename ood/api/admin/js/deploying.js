// Starting a deployment: the source field, uploads, and questions from the build.

import { reportResult, work } from "./actions.js";
import { appPath, request, rights } from "./api.js";
import { begin, outcome } from "./builds.js";
import { dialog } from "./dialog.js";
import { h, text } from "./dom.js";
import { beginAction, tryAction } from "./failures.js";
import { bytes, percent } from "./format.js";
import { confirmLosses, isAboutLosses } from "./losses.js";
import { field, newId, textInput, toast } from "./ui.js";
import { needsPage } from "./unsaved.js";

/** Show a question from the build; resolve with the answer, or null if there is none. */
export function askQuestion({ message, option, choices }) {
  return new Promise((resolve) => {
    const group = newId("answer");
    const isYesOrNo = option === "database";
    const hasDefault = option !== "directory"; // any default would leave the other apps out
    const label = ({ value, text: detail }) => (isYesOrNo ? detail[0].toUpperCase() + detail.slice(1) : [value, detail && h("small", ` ${detail}`)]);
    const options = (choices ?? []).map((choice, at) => h("label.inline",
      h("input", { type: "radio", name: group, value: choice.value, checked: hasDefault && at === 0 }), h("span", label(choice))));
    const other = field("other", options.length ? "Something else" : "Answer", textInput());
    const body = h("div.stack", options.length ? { role: "radiogroup", "aria-labelledby": group } : {}, h("p", { id: group }, message), options);
    dialog({
      title: "One question", ok: "Continue", body, fields: isYesOrNo ? [] : [other],
      submit: async () => {
        const answer = other.control.value.trim() || body.querySelector(":checked")?.value;
        if (!answer && !hasDefault) throw new Error("Choose one of the apps");
        resolve(answer || null);
      },
    }).addEventListener("close", () => resolve(null));
  });
}

/** Report the end of an existing app's deployment. */
function report(name, job, attempt) {
  const failure = job.failure ?? job.notStarted;
  job.isReported = job.ended === "failed" || Boolean(job.notStarted);
  if (job.isReported) attempt.failed(failure ?? {});
  else if (job.app?.running) reportResult(attempt, `${name}: deployment succeeded`, job.app);
  else announce(name, job);
}

function announce(name, job) {
  const [state, label] = outcome(job, job.app);
  toast(`${name}: ${label === job.ended ? `deployment ${label}` : label}`, state === "errored" ? "bad" : "ok");
}

/** Add an app; returns the job, which the caller shows. */
export async function install(name, order) {
  const job = await build(name, appPath(name, "init"), order);
  announce(name, job);
  return job;
}

/** Deploy an app, and report how that ends. Resolves once it has begun, and rejects if it is refused. */
export function deploy(name, order) {
  if (work.has(name)) throw new Error(`${name} is busy. Please wait until that has finished.`);
  return new Promise((resolve, reject) => {
    let attempt;
    const started = () => {
      resolve();
      return attempt ??= beginAction("Deployment", { app: name, changes: "code" });
    };
    build(name, appPath(name, "deploy"), order, started).then((job) => report(name, job, started()), (problem) => (attempt?.failed ?? reject)(problem));
  });
}

/** Deploy without a dialog that could show a refusal. */
export const deployNow = (name, order) => tryAction("Deployment", () => deploy(name, order), { app: name, changes: "code" });

/** Follow a build to its end, starting over whenever it asks a question. Throws if the request is refused. */
async function build(name, path, params, onStart = () => {}) {
  const losses = [];
  for (;;) {
    const job = await begin(name, path, params, onStart, losses);
    if (isAboutLosses(job.failure)) {
      if (await confirmLosses(job.failure, losses)) continue;
      return Object.assign(job, { ended: "cancelled", failure: null });
    }
    if (job.failure?.code === "snapshot_failed" && rights.isAdmin) {
      const choices = [{ value: "", text: `${name}: there is no snapshot to get its data back from; ${job.failure.message}` }];
      if (!(await confirmLosses({ choices }, []))) return job;
      params = { ...params, snapshot: "optional" };
      continue;
    }
    if (job.ended !== "question" || !rights.isAdmin) return job;
    const answer = await askQuestion(job.failure);
    if (answer === null) return job;
    params = { ...params, answers: { ...params.answers, [job.failure.option]: answer } };
  }
}

const CHUNK_BYTES = 1 << 20;
const UPLOAD_BYTES_MAX = 2 ** 31;

function beginUpload(file) {
  if (!file.size) throw new Error(`${file.name} is empty`);
  if (file.size > UPLOAD_BYTES_MAX) throw new Error(`${file.name} is larger than ${bytes(UPLOAD_BYTES_MAX)}. Copy it to the server, and use the ood command there`);
  return request("POST", "/uploads", { name: file.name, size: file.size });
}

async function sendChunks(file, id, onProgress, signal) {
  try {
    for (let sent = 0; sent < file.size; sent += CHUNK_BYTES) {
      onProgress(sent / file.size);
      await needsPage(request("PUT", `/uploads/${id}?offset=${sent}`, file.slice(sent, sent + CHUNK_BYTES), signal));
    }
  } catch (problem) {
    await removeUpload(id);
    throw signal?.aborted ? problem : new Error(`${file.name} was not uploaded: ${problem.message}`);
  }
}

const removeUpload = (id) => request("DELETE", `/uploads/${id}`).catch(() => {}); // it also expires

/** Upload a file in chunks; return its path on the server. */
export async function upload(file, onProgress = () => {}, signal) {
  const { upload: id, path } = await beginUpload(file);
  await sendChunks(file, id, onProgress, signal);
  return path;
}

/** Upload a file, return the result of `use(path)`, and remove the file from the server. */
export async function withUpload(file, onProgress, use) {
  const { upload: id, path } = await beginUpload(file);
  await sendChunks(file, id, onProgress);
  return needsPage(use(path)).finally(() => removeUpload(id));
}

/** A file input with a drop zone. Choosing a file clears the source field, and vice versa. */
export function archive(sourceField) {
  const input = h("input", { type: "file" });
  const fileField = field("archive", "Or an archive on your computer", input, "A .zip or .tar.gz file, for example downloaded from GitHub. You can drop it here.");
  const node = h("div.drop", fileField.node);
  input.addEventListener("change", () => { if (input.files.length) sourceField.control.value = ""; });
  sourceField.control.addEventListener("input", () => { input.value = ""; });
  const over = (active) => (event) => {
    event.preventDefault();
    node.classList.toggle("over", active);
  };
  node.addEventListener("dragover", over(true));
  node.addEventListener("dragleave", over(false));
  node.addEventListener("drop", (event) => {
    over(false)(event);
    if (!event.dataTransfer.files.length) return;
    input.files = event.dataTransfer.files;
    input.dispatchEvent(new Event("change"));
  });
  return { ...fileField, node, get file() { return input.files[0]; } };
}

/** Return the form's source: the text, or else the path of the archive after uploading it. */
export async function sourceOf(sourceField, { file }, status, signal) {
  const value = sourceField.control.value.trim();
  if (value || !file) return value;
  return upload(file, (share) => text(status, `Uploading: ${percent(share * 100)}`), signal).finally(() => text(status, ""));
}
