// The Users view.

import { request } from "./api.js";
import { h } from "./dom.js";
import { accessFields, accessText } from "./roles.js";
import { copyDialog } from "./secrets.js";
import { tokenList } from "./tokens.js";
import { button, customCell, dialog, empty, field, grid, heading, textInput, toast } from "./ui.js";

const path = (name) => `/users/${encodeURIComponent(name)}`;
const password = (doc) => field("password", "Password", h("input", { type: "password", autocomplete: "new-password" }), doc);
const PASSWORD_HINT = "At least 8 characters.";

async function checkIsNew(user) {
  const { users } = await request("GET", "/users");
  if (users.some((known) => known.name === user)) throw new Error(`${user} already exists. To change the password or the access, use the buttons in the list.`);
}

/** Create an invitation, and show its link. */
async function invite(name, access) {
  const me = await request("GET", "/session");
  const { url, seconds } = await request("POST", `${path(name)}/invitation`, access);
  if (me.name === name) return void location.assign(url); // this session has just ended
  copyDialog(`Invitation for ${name}`, "Link", url, `Send it privately. It works once, within ${seconds / 3600} hours.`);
}

function inviteNew(load) {
  const name = field("name", "Name", textInput("ann"));
  const access = accessFields();
  dialog({
    title: "Invite a user", ok: "Invite", fields: [name, ...access.fields],
    submit: async () => {
      const user = name.control.value.trim();
      await checkIsNew(user);
      await invite(user, access.get());
      load();
    },
  });
}

function add(load) {
  const name = field("name", "Name", textInput("ann"));
  const secret = password(PASSWORD_HINT);
  const access = accessFields();
  dialog({
    title: "Add a user", ok: "Add", fields: [name, secret, ...access.fields],
    submit: async () => {
      const user = name.control.value.trim();
      await checkIsNew(user);
      await request("PUT", path(user), { password: secret.control.value, ...access.get() });
      toast(`${user} can log in with this name and password`);
      load();
    },
  });
}

const rowActions = (load) => customCell(({ name }) => {
  let user;
  const change = async (body, done) => {
    await request("PUT", path(name), body);
    toast(done);
    load();
  };
  const secret = button("New password", () => {
    const typed = password(PASSWORD_HINT);
    dialog({ title: `New password for ${name}`, ok: "Change", fields: [typed], body: h("p", `${name} will be logged out everywhere.`),
      submit: () => change({ password: typed.control.value }, `${name} has a new password`) });
  }, { "aria-label": `New password for ${name}` });
  const reset = button("New invitation", () => dialog({
    title: `New invitation for ${name}`, ok: "Invite", submit: () => invite(name, {}),
    body: h("p", `${name} will be logged out, and needs the link to set a new password and second factor.`),
  }), { "aria-label": `New invitation for ${name}` });
  const rights = button("Change access", () => {
    const access = accessFields(user);
    dialog({ title: `Access of ${name}`, ok: "Change", fields: access.fields, body: h("p", `${name} will be logged out everywhere.`),
      submit: () => change(access.get(), `${name} has new access: ${accessText(access.get())}`) });
  }, { "aria-label": `Change access of ${name}` });
  const remove = button("Remove", () => dialog({
    title: `Remove ${name}?`, ok: "Remove", tone: "danger", body: h("p", `${name} will be logged out and can't log in again.`),
    submit: async () => {
      await request("DELETE", path(name));
      toast(`${name} removed`);
      load();
    },
  }), { class: "btn danger", "aria-label": `Remove ${name}` });
  return [[secret, reset, rights, remove], (latest) => { user = latest; }];
});

export async function usersView(root) {
  const table = grid("Users", "", [
    ["Name", "name", (user) => user.name],
    ["Access", "source", accessText],
    ["", "acts", rowActions(() => load())],
  ], (user) => user.name);
  const none = empty("No users yet: logging in requires the token or a link from ood web. Add a user for each colleague.");
  const tokens = tokenList();
  root.append(heading("Users", button("Invite", () => inviteNew(load)), button("Add user", () => add(load), { class: "btn primary", picture: "plus" })), table.node, none, tokens.node);
  async function load() {
    const { users } = await request("GET", "/users");
    table.update(users);
    none.hidden = users.length > 0;
  }
  await Promise.all([load(), tokens.load()]);
  return { title: "Users" };
}
