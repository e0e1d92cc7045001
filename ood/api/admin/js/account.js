// The user's own account: password, second factor and recovery codes.

import { IS_PUBLIC, request } from './api.js';
import { dialog } from './dialog.js';
import { h, saveFile } from './dom.js';
import { showLoadError } from './failures.js';
import { count, dateTime } from './format.js';
import { accessText } from './roles.js';
import { button, factRows, field, heading, toast } from './ui.js';

export const PASSWORD_HINT = 'At least 8 characters.';
const OTHER_SESSIONS = 'You will be logged out in all other browsers.';

/**
 * @param {string} name
 * @param {string} label
 */
export const passwordField = (name, label, doc = '', autocomplete = 'new-password') =>
  field(name, label, h('input', { type: 'password', autocomplete, required: true }), doc);

const currentPassword = () =>
  passwordField('currentPassword', 'Current password', '', 'current-password');

/** Fields for a new password and its repetition; `get()` throws if they differ. */
export function newPassword() {
  const first = passwordField('password', 'New password', PASSWORD_HINT);
  const again = passwordField('again', 'Repeat the password');
  function get() {
    if (first.control.value === again.control.value) return first.control.value;
    const problem = "The passwords don't match.";
    throw Object.assign(new Error(problem), { faults: [{ key: 'again', problem }] });
  }
  return { fields: [first, again], get };
}

/**
 * @param {{ recoveryCodesLeft?: number, codesBlocked?: boolean, invitationExpires?: string,
 *   invitationExpired?: boolean, needsInvitation?: boolean }} user
 */
export function secondFactorText(user) {
  if (user.recoveryCodesLeft !== undefined) {
    const state = user.codesBlocked ? 'blocked after too many wrong codes' : 'set up';
    return `${state}, ${count(user.recoveryCodesLeft, 'recovery code')} left`;
  }
  if (user.invitationExpired) return 'invitation expired';
  if (user.invitationExpires) return `invitation pending until ${dateTime(user.invitationExpires)}`;
  return user.needsInvitation ? 'none: needs an invitation for the public domain' : 'none';
}

/**
 * Recovery codes, with buttons to save them.
 * @param {string} user
 * @param {string[]} codes
 */
export function recoveryCodes(user, codes) {
  const lines = codes.join('\n');
  const file = `Recovery codes of ${user} for ${location.origin}\n\n${lines}\n`;
  const copy = button('Copy', () =>
    navigator.clipboard.writeText(lines).then(
      () => (copy.textContent = 'Copied'),
      () => (copy.textContent = "Can't copy")
    )
  );
  const download = () => saveFile(`${location.hostname}-recovery-codes.txt`, [file], 'text/plain');
  return [
    h(
      'p',
      "If you lose your phone, log in with your password and one of these. Each works once. They won't be shown again."
    ),
    h('pre', lines),
    h('div.actions', button('Download', download), copy),
  ];
}

export function changePassword() {
  const current = currentPassword();
  const next = newPassword();
  dialog({
    title: 'Change your password',
    ok: 'Change',
    body: h('p', OTHER_SESSIONS),
    fields: [current, ...next.fields],
    submit: async () => {
      const body = { currentPassword: current.control.value, password: next.get() };
      await request('POST', '/credentials/password', body);
      toast('Password changed');
    },
  });
}

/**
 * @param {string} user
 * @param {() => Promise<unknown>} reload
 */
function replaceRecoveryCodes(user, reload) {
  const current = currentPassword();
  dialog({
    title: 'Replace your recovery codes',
    ok: 'Replace',
    body: h('p', `Your old codes stop working. ${OTHER_SESSIONS}`),
    fields: [current],
    submit: async () => {
      const body = { currentPassword: current.control.value };
      const { codes } = await request('POST', '/credentials/recovery-codes', body);
      dialog({
        title: 'Save your recovery codes',
        body: recoveryCodes(user, codes),
        cancel: 'I have saved them',
      });
      reload().catch(showLoadError);
    },
  });
}

/** @param {HTMLElement} root */
export async function accountView(root) {
  const facts = h('dl.facts');
  async function load() {
    const user = await request('GET', '/account');
    const factor = user.name && user.webUrl && secondFactorText(user);
    facts.replaceChildren(
      ...factRows({ Name: user.name, Role: accessText(user), 'Second factor': factor })
    );
    return user;
  }
  const { name, webUrl, recoveryCodesLeft } = await load();
  const actions = h(
    'div.actions',
    button('Change password', changePassword),
    IS_PUBLIC && button('New recovery codes', () => replaceRecoveryCodes(name, load))
  );
  const hasCodesElsewhere = !IS_PUBLIC && Boolean(webUrl) && recoveryCodesLeft !== undefined;
  root.append(
    heading('Your account'),
    h(
      'div.card.stack',
      facts,
      name ? actions : h('p.doc', 'You logged in with the root token or a link, not a password.'),
      hasCodesElsewhere && h('p.doc', `For new recovery codes, log in at ${webUrl}.`)
    )
  );
  return { title: 'Your account' };
}
