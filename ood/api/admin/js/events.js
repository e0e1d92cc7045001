// The feed of actions, for History and the views that embed it.

import { List, attribute, h, icon, show, text } from "./dom.js";
import { appLink, dateTime, escapeRegExp, onMachine } from "./format.js";
import { apps, link, polled } from "./live.js";
import { forRole } from "./role-text.js";

/** This machine announces its new lines; those of a cluster's other machines come by asking. */
const RELOAD_MS = 15_000;
const OUTCOMES = {
  running: ["busy spin", "busy", "running"], done: ["ok", "online", ""], partial: ["warn", "warning", "partly done"],
  failed: ["bad", "errored", "failed"], interrupted: ["warn", "warning", "interrupted"],
};

/** Return an actor's name and, if that doesn't say it, their channel. */
export function who({ via, name }) {
  return { page: [name || "admin", "web interface"], command: [name, "command line"], api: name ? [name, "API token"] : ["API token"], push: ["git push"], ssh: [name, "SSH key"] }[via] ?? ["ood", "automatic"];
}

/** Link the app's name, except on its own page and where it is part of a longer one, such as a host name. */
function withLink({ text: words, apps: [app] }) {
  const at = apps.has(app) && location.hash !== appLink(app) ? words.search(`(?<![\\w.-])${escapeRegExp(app)}(?![\\w-]|\\.\\w)`) : -1;
  return at < 0 ? words : [words.slice(0, at), h("a", { href: appLink(app) }, app), words.slice(at + app.length)];
}

function line(action) {
  const picture = h("span"), detail = h("small");
  const [name, channel] = who(action.by);
  return {
    node: h("li", h("time", { datetime: action.time }, dateTime(action.time)), picture,
      h("span.grow", withLink({ ...action, text: forRole(action.text) }), " ", detail), h("span.who", name, channel && h("small", ` · ${channel}`))),
    update({ outcome, detail: result, times, kind }) {
      const [tone, pictureName, word] = OUTCOMES[outcome];
      if (picture.className !== `pic ${tone}`) attribute(picture, "class", `pic ${tone}`).replaceChildren(icon(pictureName));
      const isEvent = ["death", "outage", "problem", "security", "restart"].includes(kind); // its text says how it went
      const notes = [[!isEvent && word, result].filter(Boolean).join(": "), onMachine(action).trim(), times > 1 && `happened ${times} times`].filter(Boolean);
      text(detail, notes.length ? `(${forRole(notes.join("; "))})` : "");
    },
  };
}

/** The latest lines of the history; `query()` returns the API's parameters. */
export function feed(query) {
  const source = polled(() => `/actions?${new URLSearchParams(query())}`, RELOAD_MS);
  const list = h("ul.feed");
  const none = h("p.empty");
  const rows = new List(list, line);
  return {
    node: h("div.card.flush", list, none),
    ready: source.ready,
    draw() {
      // Wait for the apps, whose names become links.
      const actions = (link.loaded && source.get(link.actions)?.actions) || [];
      rows.update(actions, (action) => `${action.machine} ${action.id}`);
      text(none, source.error || (!link.loaded ? "Loading …" : query().search ? "Nothing matches." : "Nothing has happened yet."));
      show(none, !actions.length);
      show(list, actions.length);
      return actions.length;
    },
  };
}
