// The dialog that renames an app.

import { occupy } from "./actions.js";
import { appPath, request } from "./api.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { appLink } from "./format.js";
import { checkField, field, textInput, toast } from "./ui.js";

export function rename(name) {
  const newName = field("name", "New name", textInput(), "A name with a dot is also the app's domain.");
  const redirect = checkField("redirect", `Redirect ${name} to the new domain`, false, "Otherwise the old domain is no longer served.");
  dialog({
    title: `Rename ${name}`, ok: "Rename", fields: name.includes(".") ? [newName, redirect] : [newName],
    body: h("p", "It keeps its data, releases, logs and backups. The app restarts, and its visitors wait meanwhile."),
    submit: () => occupy(name, "Renaming", async () => {
      const { app, notes } = await request("POST", appPath(name, "rename"), { name: newName.control.value.trim(), redirect: redirect.control.checked });
      const title = `${name} is now called ${app.name}`;
      const report = () => (notes.length ? dialog({ title, body: notes.map((note) => h("p", note)) }) : toast(title));
      if (location.hash === appLink(app.name)) return void report();
      addEventListener("hashchange", report, { once: true }); // navigation closes dialogs
      location.hash = appLink(app.name);
    }),
  });
}
