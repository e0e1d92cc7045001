// An app's page: its header and tabs, and the loading of their content.

import * as actions from "./actions.js";
import { privateNotice } from "./privacy.js";
import { appHeader } from "./app-header.js";
import { appNavigation, findPage } from "./app-pages.js";
import { pendingAppView } from "./builds.js";
import { attribute, h, icon, show, text } from "./dom.js";
import { loadError } from "./failures.js";
import { apps, builds, link, live, reloadOn } from "./live.js";
import { empty } from "./ui.js";
import { unappliedBanner } from "./unapplied.js";

/** A progress bar for rolling restarts, driven by their events. */
function progress(name) {
  const bar = h("progress", { max: 1, "aria-label": "Progress" });
  const label = h("span");
  const node = h("div.progress", { role: "status", hidden: true }, h("span.pic.busy.spin", icon("busy")), label, bar);
  let status = null;
  const close = reloadOn("restart", name, (event) => {
    status = !event || ["ended", "failed"].includes(event.data.phase) ? null : event.data;
  });
  return {
    node,
    draw() {
      const doing = actions.work.get(name);
      show(node, doing || status);
      const details = status && [status.doing, status.done && `${status.done} of ${status.workers} done`].filter(Boolean).join(", ");
      text(label, [doing ?? "Replacing workers", details].filter(Boolean).join(": "));
      if (status) bar.value = status.done / Math.max(status.workers, 1);
      else bar.removeAttribute("value");
    },
    close,
  };
}

export function appView(root, name, key = "", moment = "") {
  const current = findPage(key);
  const header = appHeader(name);
  const privacy = privateNotice();
  const navigation = appNavigation(name, current);
  const restartProgress = progress(name);
  const unapplied = unappliedBanner(name);
  const body = h("div.tab");
  const page = h("div", { hidden: true }, header.node, navigation.nodes, privacy.node, restartProgress.node, unapplied.node, body);
  const notFound = h("div", { hidden: true }, h("h1", { tabindex: "-1" }, name),
    empty("There is no app with this name. ", h("a", { href: "#/" }, "See all apps")));
  let pending = null;
  root.append(page, notFound);
  let content = null;
  let closed = false;
  let started = false;
  let loadFailed = false;
  async function loadTab() {
    started = true;
    loadFailed = false;
    // A tab appears once it is complete: a form without its values would take input, and then lose it.
    const tabRoot = h("div.tab");
    body.replaceChildren();
    attribute(body, "aria-busy", "true");
    try {
      content = await current.make(tabRoot, name, moment);
    } catch (problem) {
      loadFailed = !closed && problem.status !== 401;
      if (loadFailed) body.replaceChildren(loadError(problem, loadTab));
      return;
    } finally {
      attribute(body, "aria-busy", null);
    }
    body.replaceChildren(tabRoot);
    if (closed) content?.close?.();
    else draw();
  }
  const retry = () => loadFailed && loadTab();
  live.addEventListener("again", retry);
  function draw() {
    const app = apps.get(name);
    show(page, app);
    const built = !app && builds.some((item) => item.app === name);
    show(notFound, !app && !built && link.loaded);
    if (built) {
      pending ??= pendingAppView(name);
      if (!pending.node.isConnected) root.append(pending.node);
      pending.draw();
    } else pending?.node.remove();
    if (!app) return;
    header.draw(app);
    privacy.draw(app);
    navigation.draw(app);
    if (!started) {
      navigation.reveal();
      loadTab();
    }
    // The overview has this among its advice.
    unapplied.draw(app, Boolean(current.key));
    restartProgress.draw();
    content?.draw?.(app);
  }
  return {
    title: `${name}: ${current.label}`,
    draw,
    close() {
      closed = true;
      live.removeEventListener("again", retry);
      restartProgress.close();
      content?.close?.();
    },
  };
}
