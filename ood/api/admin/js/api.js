// The API client. Every request carries the session key.

import { stepText } from "./format.js";
import { askingAboutLosses } from "./losses.js";

export const KEY = "ood-key";
const PREFIX = "/api/v1";
const ROOT = /^\/(services|openapi|ui\/)/;

export const IS_PUBLIC = "public" in document.documentElement.dataset;
export const session = new EventTarget();
/** What the page offers its user; ood checks each request itself. A limited user sees only some apps. */
export const rights = { isAdmin: false, mayDevelop: false, mayUseShell: false, isLimited: false };

export function sessionKey() {
  return localStorage.getItem(KEY) ?? "";
}

export function storeKey(value) {
  localStorage.setItem(KEY, value);
}

/** An error response from the API. */
export class Problem extends Error {
  constructor(status, { message, ...details }) {
    super(message);
    Object.assign(this, { status, code: "", hint: "", faults: [], log: [] }, details);
  }
}

export function appPath(name, ...rest) {
  return ["/apps", encodeURIComponent(name), ...rest].join("/");
}

async function problemFrom(response) {
  let details = {};
  try {
    details = (await response.json()).error ?? {};
  } catch {
    // Not a JSON error from ood: report only the status.
  }
  if (typeof details === "string") details = { message: details };
  if (response.status === 401) session.dispatchEvent(new Event("ended"));
  return new Problem(response.status, { message: `ood responded with status ${response.status}`, ...details });
}

const unreachable = () => new Problem(0, { code: "away", message: "ood isn't responding", hint: "Is it running? Check with: ood status" });

/** Translate the browser's network errors into a `Problem`. */
async function orUnreachable(promise) {
  try {
    return await promise;
  } catch (error) {
    throw error instanceof TypeError ? unreachable() : error;
  }
}

/** Wrap an exported view so that its module is loaded on first use. */
export const lazy = (file, name) => async (...args) => (await orUnreachable(import(file)))[name](...args);

async function send(method, path, body, signal, losses) {
  const headers = { "X-Requested-With": "ood", "Ood-Key": sessionKey() };
  headers["Ood-Losses"] = ["ask", ...(losses ?? [])].join(",");
  const bytes = body instanceof Blob;
  if (body !== undefined) headers["Content-Type"] = bytes ? "application/octet-stream" : "application/json";
  const url = ROOT.test(path) ? path : PREFIX + path;
  const response = await orUnreachable(fetch(url, {
    method, headers, signal, cache: "no-store",
    body: body === undefined || bytes ? body : JSON.stringify(body),
  }));
  if (!response.ok) throw Object.assign(await problemFrom(response), { path });
  session.dispatchEvent(new CustomEvent("answered", { detail: path }));
  return response;
}

/** In a cluster, announce the machines on which a change has not taken effect. */
async function reportEffect(response) {
  const path = response.headers.get("Ood-Effect");
  if (!path) return;
  const { notInEffect } = await request("GET", path.slice(PREFIX.length))
    .catch(({ message }) => ({ notInEffect: [{ machine: "", reason: message }] }));
  for (const detail of notInEffect) session.dispatchEvent(new CustomEvent("missed", { detail }));
}

/** Send a request and return its JSON response. If it would lose something, ask the user first. */
export async function request(method, path, body, signal) {
  const response = await askingAboutLosses((losses) => send(method, path, body, signal, losses));
  reportEffect(response);
  return response.status === 204 ? null : response.json();
}

/** Send a request and call `onValues` with each batch of JSON lines as it arrives. */
export async function streamJson(method, path, body, signal, onValues, losses) {
  const response = await send(method, path, body, signal, losses);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let last = {};
  for (;;) {
    const { value, done } = await orUnreachable(reader.read());
    if (done) {
      if (!last.error) reportEffect(response);
      return;
    }
    const parts = (rest + value).split("\n");
    rest = parts.pop();
    const values = parts.filter(Boolean).map((part) => JSON.parse(part));
    last = values.at(-1) ?? last;
    if (values.length) onValues(values);
  }
}

/** Run an operation that streams its steps, and return its last object; `onProgress` gets a text for each. */
export const followSteps = (path, body, onProgress) => askingAboutLosses((losses) => lastOfSteps(path, body, onProgress, losses));

async function lastOfSteps(path, body, onProgress, losses) {
  let last = { step: "" };
  let tasks = [];
  await streamJson("POST", path, body, undefined, (events) => {
    last = events.at(-1);
    tasks = events.findLast((event) => event.tasks)?.tasks ?? tasks;
    if ("step" in last) onProgress(stepText(last, tasks));
  }, losses);
  if (last.error) throw new Problem(200, last.error);
  if ("step" in last) throw new Error("ood stopped before this finished");
  return last;
}

/** Send a form that needs no session, and return its JSON response. */
export async function postForm(path, fields) {
  const response = await orUnreachable(fetch(`/ui/${path}`, {
    method: "POST",
    headers: { Accept: "application/json" },
    body: new URLSearchParams(fields),
  }));
  if (!response.ok) throw await problemFrom(response);
  return response.json();
}

export async function logOut() {
  const headers = { "X-Requested-With": "ood", "Ood-Key": sessionKey() };
  // Forget the key first: that ends the session here even if the request fails.
  localStorage.removeItem(KEY);
  await orUnreachable(fetch("/ui/logout", { method: "POST", headers }));
}
