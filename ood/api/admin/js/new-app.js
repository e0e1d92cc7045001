// What both ways of adding an app ask for: its variables and its database.

import { variablesEditor } from "./basic-settings.js";
import { h } from "./dom.js";
import { ENGINES } from "./format.js";
import { field } from "./ui.js";

/** `get()` returns the variables, or throws with a fault for this field. */
export function variablesField() {
  const editor = variablesEditor();
  editor.node.setAttribute("aria-label", "Environment variables");
  const made = field("env", "Environment variables", editor.node, "Passwords, keys and other settings of the app. To add many, paste a .env file into a name field.");
  function get() {
    try {
      return editor.get();
    } catch (error) {
      throw Object.assign(error, { faults: [{ key: "env", problem: error.message }] });
    }
  }
  return { ...made, get };
}

/** `first` are the choices other than an engine, as `[value, label]`. */
export function databaseField(...first) {
  const options = [...first, ...ENGINES].map(([value, label]) => h("option", { value }, label));
  return field("database", "Database", h("select", options), "ood creates it, and passes the credentials to the app as environment variables.");
}
