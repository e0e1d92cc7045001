// Secrets stay out of the document until the user asks for them. No mask is ever a field's value, so none can be saved.

import { dialog } from "./dialog.js";
import { h, text } from "./dom.js";
import { button, field } from "./ui.js";

export const DOTS = "••••••••";

/** Whether a value has a URL with a login or a query, which often are tokens. */
export const hasLogin = (value) => /:\/\/[^\s"/]*@|:\/\/[^\s"]*\?/.test(JSON.stringify(value ?? null));

/** Mask the logins and queries in URLs, as the service does in its messages. */
export const maskCredentials = (value) => value
  .replace(/([a-z][\w+.-]*:\/\/)([^\s/:]*)(:[^\s/]*)?@/gi,
    (login, scheme, user, password) => (/https?:/i.test(scheme) ? `${scheme}***@` : password ? `${scheme}${user}:***@` : login))
  .replace(/(https?:\/\/[^\s"?]*\?)[^\s"]+/gi, "$1***");

/** Show a secret that ood hands out only once. */
export function copyDialog(title, label, value, doc) {
  const secret = field("secret", label, h("input", { type: "text", readonly: true, value }), doc);
  dialog({ title, ok: "Copy", cancel: "Close", fields: [secret], submit: () => navigator.clipboard.writeText(value) });
}

/** A Show / Hide button. `set(shown)` calls `onChange`, as a click does. */
export function revealButton(name, onChange) {
  let shown = false;
  const node = button("", () => set(!shown), { class: "btn small reveal" });
  function set(value) {
    shown = value;
    text(node, shown ? "Hide" : "Show");
    node.setAttribute("aria-label", `${shown ? "Hide" : "Show"} ${name}`);
    onChange(shown);
  }
  return { node, set };
}

/** Show dots in place of the element `content` until asked. `set(false)` says that it has no secret now. */
export function veiled(name, content) {
  const place = h("div.grow");
  const dots = h("span.dots", DOTS);
  const reveal = revealButton(name, (shown) => {
    const wanted = shown ? content : dots;
    if (place.firstChild !== wanted) place.replaceChildren(wanted);
  });
  const set = (isSecret) => {
    reveal.node.hidden = !isSecret;
    reveal.set(!isSecret);
  };
  set(true);
  return { node: h("div.veiled", place, reveal.node), set };
}
