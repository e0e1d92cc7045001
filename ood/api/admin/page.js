// Entry point: login, routing by URL fragment, and the theme switch.

import { IS_PUBLIC, KEY, lazy, logOut, postForm, request, rights, session, sessionKey, storeKey } from "./js/api.js";
import { leaveDialogs } from "./js/dialog.js";
import { h, icon, keepFocus, show, text } from "./js/dom.js";
import { clearFailures, clearPageFailures, drawFailures, loadError } from "./js/failures.js";
import { advice, apps, builds, cluster, connect, disconnect, link, live, problems } from "./js/live.js";
import { overview } from "./js/overview.js";
import { provideRemedyButtons } from "./js/remedies.js";
import { empty, errorText, field, toast } from "./js/ui.js";
import { unsaved } from "./js/unsaved.js";

const NAV = [["", "Apps"], ["machines", "Cluster"], ["certificates", "Certificates"], ["services", "Load balancer"], ["backups", "Backups"], ["usage", "Usage"], ["events", "History"], ["users", "Users"],
  ["settings", "Settings"], ["about", "About"]];
const VIEWS = {
  "": overview,
  apps: lazy("./app.js", "appView"),
  certificates: lazy("./certificates.js", "certificatesView"),
  machines: lazy("./machines.js", "machinesView"),
  services: lazy("./services.js", "servicesView"),
  backups: lazy("./backups.js", "backupsView"),
  account: lazy("./account.js", "accountView"),
  users: lazy("./users.js", "usersView"),
  notifications: lazy("./notifications.js", "notificationsView"),
  mail: lazy("./mail.js", "mailView"),
  usage: lazy("./usage.js", "usageView"),
  events: lazy("./history.js", "historyView"),
  settings: lazy("./tab-settings.js", "serviceSettings"),
  changes: lazy("./settings-history.js", "serverChanges"),
  about: lazy("./about.js", "aboutView"),
  add: lazy("./add.js", "addView"),
};
const LIMITED_VIEWS = ["", "apps", "usage", "events", "account"];
const ADMIN_VIEWS = ["add", "users", "settings", "changes", "notifications", "mail"];
const mayOpen = (name) => (rights.isLimited ? LIMITED_VIEWS.includes(name) : rights.isAdmin || !ADMIN_VIEWS.includes(name));
const LOGIN_ERRORS = {
  expired: "This link has expired or was already used. Get a new one with: ood web",
  wrong: "Wrong name or password.",
  refused: "Wrong token. It is in the file api-token in ood's state directory.",
};
const INVITATION = "invitation=";
const LOGIN_PROMPT = IS_PUBLIC ? "Log in with your name, password and second factor."
  : "Log in with your name and password, or with the link that this command prints on the server: sudo ood web";
const SESSION_ENDED = `Your session has ended. ${LOGIN_PROMPT}`;
const LOGGED_OUT = "You are logged out.";
/** Longer than a reconnect, which ood forces whenever a limited user's apps change. */
const OFFLINE_DELAY_MS = 3000;
const LOADING_DELAY_MS = 250;

const main = document.getElementById("main");
const nav = document.getElementById("nav");
const fold = document.getElementById("fold");
const offlineBanner = document.getElementById("away");
const linkState = document.getElementById("link");
const accountLink = document.getElementById("who");
let view = null;
let lastRouteId = 0;
let routed = false;
let loadFailed = false;
let version = "";
/** Who has used this tab; empty for the token. */
let lastUser = null;
let bannerTimer = 0;

provideRemedyButtons(lazy("./remedy-buttons.js", "remedyButton"));
nav.append(...NAV.map(([path, label]) => h("a", { href: `#/${path}`, "data-view": path }, label)));

// On a phone, the navigation is folded behind a button.
fold.addEventListener("click", () => { fold.ariaExpanded = fold.ariaExpanded !== "true"; });

/** Focus the title after navigation, or the selected tab within the same app. */
function focusTitle(sameApp) {
  const title = (sameApp && [...main.querySelectorAll("nav:not([hidden]) [aria-current]:not([hidden])")].at(-1))
    || ([...main.querySelectorAll("h1")].find((item) => !item.closest("[hidden]")) ?? main);
  title.focus({ preventScroll: true });
}

/** Return the segments of the URL fragment; none if it is malformed. */
function routeSegments() {
  try {
    return location.hash.replace(/^#\/?/, "").split("/").map(decodeURIComponent);
  } catch {
    return [];
  }
}

async function route() {
  const [name = "", ...rest] = routeSegments();
  if (!mayOpen(name)) return void location.replace("#/");
  const make = VIEWS[name] ?? overview;
  lastRouteId += 1;
  const id = lastRouteId;
  view?.close?.();
  view = null;
  clearPageFailures();
  const root = h("div.view");
  const sameApp = name === "apps" && rest[0] === main.dataset.app;
  main.dataset.app = name === "apps" ? rest[0] : "";
  for (const item of nav.children) {
    const current = item.dataset.view === name || (["apps", "add"].includes(name) && !item.dataset.view) || (["changes", "notifications", "mail"].includes(name) && item.dataset.view === "settings");
    if (current) item.setAttribute("aria-current", "page");
    else item.removeAttribute("aria-current");
  }
  fold.ariaExpanded = false;
  leaveDialogs();
  let next = null;
  loadFailed = false;
  // Disable the previous view while the next one loads.
  main.inert = true;
  const slow = setTimeout(() => id === lastRouteId && main.replaceChildren(empty("Loading …")), LOADING_DELAY_MS);
  try {
    next = await make(root, ...rest);
  } catch (problem) {
    if (problem.status === 401) return;
    loadFailed = id === lastRouteId;
    root.replaceChildren(h("h1", { tabindex: "-1" }, "This page could not be loaded"), loadError(problem, route));
  } finally {
    clearTimeout(slow);
    if (id === lastRouteId) main.inert = false;
  }
  if (id !== lastRouteId || session.over) {
    next?.close?.();
    return;
  }
  view = next;
  main.replaceChildren(root);
  main.dataset.view = location.hash;
  document.title = view?.title ? `${view.title} – ood` : "ood";
  view?.draw?.();
  drawFailures();
  if (!sameApp) scrollTo(0, 0);
  if (routed) focusTitle(sameApp);
  routed = true;
}

const machines = nav.querySelector("[data-view=machines]");
live.addEventListener("draw", () => {
  show(machines, cluster.machines.length);
  view?.draw?.();
  drawFailures();
});

live.addEventListener("again", () => loadFailed && route());

live.addEventListener("link", () => {
  clearTimeout(bannerTimer);
  const open = link.state === "open";
  linkState.className = `link ${link.state}`;
  linkState.textContent = open ? "Live" : "Connecting";
  if (open) show(offlineBanner, false);
  else {
    bannerTimer = setTimeout(() => {
      offlineBanner.textContent = "Lost the connection to ood: this is the last known state. Reconnecting …";
      show(offlineBanner, link.state === "away" && !session.over);
    }, OFFLINE_DELAY_MS);
  }
});

// -- login

function showChrome(open) {
  show(nav, open);
  show(fold, open);
  show(linkState, open);
  show(accountLink, open && lastUser);
  show(document.getElementById("logout"), open);
}

/** Reload without a question: what this page holds is another user's, or another version's. */
function startOver() {
  unsaved.clear();
  location.reload();
}

async function startSession() {
  session.over = false;
  const user = await request("GET", "/session").catch(() => ({}));
  if (session.over) return;
  // Drafts and results outlast a login, but may hold secrets that are not for the next user.
  const name = user.name ?? "";
  if (lastUser !== null && lastUser !== name) return void startOver();
  lastUser = name;
  Object.assign(rights, { isAdmin: !user.readOnly && !user.apps, mayDevelop: !user.readOnly, isLimited: Boolean(user.apps) });
  rights.mayUseShell = rights.isAdmin || Boolean(user.shell);
  document.documentElement.dataset.access = rights.isAdmin ? "write" : rights.mayDevelop ? "develop" : "read";
  for (const item of nav.children) if (item !== machines) show(item, mayOpen(item.dataset.view));
  text(accountLink, name).setAttribute("aria-label", `Your account: ${name}`);
  showChrome(true);
  connect();
  route();
}

async function resumeSession() {
  // ood may have been updated since these scripts were loaded.
  if (version && version !== (await request("GET", "/version")).ood) startOver();
  else await startSession();
}

/** Apply a login or logout in another tab to this one, which may be disconnected and so hear nothing from ood. */
async function followOtherTab(key) {
  if (!key) showLogin(LOGGED_OUT);
  else if (session.over) await resumeSession();
  else if ((await request("GET", "/session")).name !== lastUser) startOver();
}

function showLogin(message) {
  if (session.over) return;
  session.over = true;
  disconnect();
  for (const item of document.querySelectorAll("dialog")) item.close();
  view?.close?.();
  view = null;
  if (!sessionKey()) unsaved.clear();
  clearFailures();
  apps.clear();
  builds.length = 0;
  problems.length = 0;
  advice.length = 0;
  link.loaded = false;
  showChrome(false);
  show(offlineBanner, false);
  const name = field("user", "Name", h("input", { type: "text", autocomplete: "username", required: IS_PUBLIC }), IS_PUBLIC ? "" : "Leave empty to use the token from the file api-token in ood's state directory.");
  const token = field("token", IS_PUBLIC ? "Password" : "Password or token", h("input", { type: "password", autocomplete: "current-password", required: true }));
  const code = field("otp", "Code", h("input", { type: "text", autocomplete: "one-time-code", required: true }), "From your authenticator app, or a recovery code.");
  const button = h("button.btn.primary", "Log in");
  const form = h("form", { id: "login", class: "card login", method: "post", action: "/ui/login" },
    h("h1", { tabindex: "-1" }, "Log in to ood"), h("p", { role: "status" }, message), name.node, token.node, IS_PUBLIC && code.node, button);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    button.disabled = true;
    try {
      storeKey((await postForm("login", new FormData(form))).key);
      await resumeSession();
    } catch (problem) {
      if (IS_PUBLIC) code.fault(errorText(problem));
      else token.fault(problem.status !== 401 ? problem.message : name.control.value ? LOGIN_ERRORS.wrong : LOGIN_ERRORS.refused);
      (IS_PUBLIC ? code : token).control.focus();
    }
    button.disabled = false;
  });
  main.replaceChildren(form);
  document.title = "Log in – ood";
  (IS_PUBLIC ? name : token).control.focus();
}

session.addEventListener("missed", ({ detail: { machine, reason } }) => {
  toast(machine ? `Not in effect on ${machine}` : "Not confirmed by the other cluster members", "warn", reason);
});
session.addEventListener("ended", () => showLogin(LOGIN_ERRORS[initialHash] ?? (sessionKey() ? SESSION_ENDED : LOGIN_PROMPT)));
document.getElementById("logout").addEventListener("click", async () => {
  await logOut().catch(({ message }) => toast("Logged out only in this browser", "warn", message));
  showLogin(LOGGED_OUT);
});

// -- theme

const THEMES = { "": ["auto", "system"], light: ["sun", "light"], dark: ["moon", "dark"] };
const themeButton = document.getElementById("theme");
function showTheme() {
  const [picture, label] = THEMES[document.documentElement.dataset.theme ?? ""];
  themeButton.replaceChildren(icon(picture));
  themeButton.title = `Theme: ${label}`;
  themeButton.setAttribute("aria-label", `Theme: ${label}`);
}
themeButton.addEventListener("click", () => {
  const names = Object.keys(THEMES);
  const next = names[(names.indexOf(document.documentElement.dataset.theme ?? "") + 1) % names.length];
  if (next) document.documentElement.dataset.theme = next;
  else delete document.documentElement.dataset.theme;
  localStorage.setItem("ood-theme", next);
  showTheme();
});
showTheme();

document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});

keepFocus(main);

let initialHash = location.hash.slice(1);

async function start() {
  if (!IS_PUBLIC && initialHash.startsWith("key=")) storeKey(initialHash.slice(4));
  if (initialHash && !initialHash.startsWith("/")) history.replaceState(null, "", location.pathname);
  addEventListener("hashchange", () => {
    const now = location.hash.slice(1);
    if (now.startsWith("key=") || now.startsWith(INVITATION)) location.reload();
    else if (!session.over && lastUser !== null) route(); // until then, the rights are unknown
  });
  addEventListener("storage", (event) => event.key === KEY && followOtherTab(event.newValue).catch(startOver));
  try {
    version = (await request("GET", "/version")).ood;
    initialHash = "";
    startSession();
  } catch (problem) {
    initialHash = "";
    if (problem.status !== 401) {
      offlineBanner.textContent = "ood isn't responding. Reconnecting …";
      show(offlineBanner, true);
      setTimeout(() => location.reload(), 3000);
    }
  }
}

if (IS_PUBLIC && initialHash.startsWith(INVITATION)) {
  addEventListener("hashchange", () => location.reload());
  await lazy("./invitation.js", "invitationView")(main, initialHash.slice(INVITATION.length));
} else await start();
