// The Users view.

import { PASSWORD_HINT, changePassword, passwordField, secondFactorText } from "./account.js";
import { request } from "./api.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { showLoadError } from "./failures.js";
import { accessText, roleField } from "./roles.js";
import { copyDialog } from "./secrets.js";
import { tokenList } from "./tokens.js";
import { button, customCell, empty, field, grid, heading, textInput, toast } from "./ui.js";

const path = (name) => `/users/${encodeURIComponent(name)}`;
const password = () => passwordField("password", "Password", PASSWORD_HINT);
const lockOutWarning = (consequence) => h("p.warn", h("strong", "This is your own account. "), consequence);
const WAY_BACK = "Only another administrator, or root on the server, can undo that.";

async function checkIsNew(user) {
  // Such a name would change the request's path.
  if (/^\.*$/.test(user)) throw Object.assign(new Error("invalid name"), { faults: [{ key: "name", problem: user ? "is not a name" : "is missing" }] });
  const { users } = await request("GET", "/users");
  if (users.some((known) => known.name === user)) throw new Error(`${user} already exists. To change the password or the role, use the buttons in the list.`);
}

/** Create an invitation, and show its link. */
async function invite(name, access, { me, load }) {
  const { url, seconds } = await request("POST", `${path(name)}/invitation`, access);
  if (me.name === name) return void location.assign(url); // this session has just ended
  copyDialog(`Invitation for ${name}`, "Link", url, `Send it privately. It works once, within ${seconds / 3600} hours.`);
  load();
}

function inviteNew(view) {
  const title = "Invite a user";
  if (!view.me.webUrl) {
    return void dialog({ title, body: h("p", "Invitations need a public domain for the web interface. Set webDomain in the ", h("a", { href: "#/settings" }, "settings"), " first.") });
  }
  const name = field("name", "Name", textInput("ann"));
  const role = roleField();
  dialog({
    title, ok: "Invite", fields: [name, role], body: h("p", "You get a link, with which they set up a password and a second factor."),
    submit: async () => {
      const user = name.control.value.trim();
      await checkIsNew(user);
      await invite(user, role.get(), view);
    },
  });
}

/** Say where a user's new password works. */
function reportPassword({ name, needsInvitation }, { me, load }) {
  if (needsInvitation) toast(`${name} can log in only through an SSH tunnel`, "ok", `${me.webUrl} needs an invitation.`);
  else toast(`${name} can log in with this password`);
  load();
}

function add(view) {
  const name = field("name", "Name", textInput("ann"));
  const secret = password();
  const role = roleField();
  dialog({
    title: "Add a user", ok: "Add", fields: [name, secret, role],
    body: h("p", "This login works through an SSH tunnel to the server.", view.me.webUrl && ` It won't work at ${view.me.webUrl}: for that, use Invite.`),
    submit: async () => {
      const user = name.control.value.trim();
      await checkIsNew(user);
      reportPassword(await request("PUT", path(user), { password: secret.control.value, ...role.get() }), view);
    },
  });
}

const rowActions = (view) => customCell(({ name }) => {
  const isMe = name === view.me.name;
  let user;
  const secret = button("New password", isMe ? changePassword : () => {
    const typed = password();
    dialog({ title: `New password for ${name}`, ok: "Change", fields: [typed], body: h("p", `${name} will be logged out everywhere.`),
      submit: async () => reportPassword(await request("PUT", path(name), { password: typed.control.value }), view) });
  }, { "aria-label": `New password for ${name}` });
  const reset = button("New invitation", () => dialog({
    title: `New invitation for ${name}`, ok: "Invite", submit: () => invite(name, {}, view),
    body: isMe ? lockOutWarning(`You will be logged out, and locked out of ${view.me.webUrl} until you set up a new second factor on the next page.`)
      : h("p", `${name} will be logged out, and needs the link to set a new password and second factor.`),
  }), { "aria-label": `New invitation for ${name}`, hidden: !view.me.webUrl });
  const rights = button("Change role", () => {
    const role = roleField(user);
    dialog({
      title: `Role of ${name}`, ok: "Change", tone: isMe ? "danger" : "primary", fields: [role],
      body: isMe ? lockOutWarning(`Any other role locks you out of users and the server's settings. ${WAY_BACK}`) : h("p", `${name} will be logged out everywhere.`),
      submit: async () => {
        toast(`${name} has a new role: ${accessText(await request("PUT", path(name), role.get()))}`);
        view.load();
      },
    });
  }, { "aria-label": `Change role of ${name}` });
  const remove = button("Remove", () => dialog({
    title: `Remove ${name}?`, ok: "Remove", tone: "danger",
    body: isMe ? lockOutWarning(`Removing it locks you out at once. ${WAY_BACK}`) : h("p", `${name} will be logged out and can't log in again.`),
    submit: async () => {
      await request("DELETE", path(name));
      toast(`${name} removed`);
      view.load();
    },
  }), { class: "btn danger", "aria-label": `Remove ${name}` });
  return [[secret, reset, rights, remove], (latest) => { user = latest; }];
});

export async function usersView(root) {
  const me = await request("GET", "/account");
  const view = { me, load: () => load().catch(showLoadError) };
  const table = grid("Users", "", [
    ["Name", "name", ({ name }) => (name === me.name ? `${name} (you)` : name)],
    ["Role", "source", (user) => accessText(user) + (user.suspended ? "; suspended since a restore, until you confirm the role" : "")],
    ...(me.webUrl ? [["Second factor", "whole", secondFactorText]] : []),
    ["", "acts", rowActions(view)],
  ], (user) => user.name);
  const none = empty("No users yet: only root on the server can log in. Add a user for each colleague.");
  const tokens = tokenList();
  const ways = [["Invite", () => inviteNew(view)], ["Add user", () => add(view)]];
  const [usual, other] = me.webUrl ? ways : ways.reverse();
  root.append(heading("Users", button(...other), button(...usual, { class: "btn primary", picture: "plus" })), table.node, none, tokens.node);
  async function load() {
    const { users } = await request("GET", "/users");
    table.update(users);
    none.hidden = users.length > 0;
  }
  await Promise.all([load(), tokens.load()]);
  return { title: "Users" };
}
