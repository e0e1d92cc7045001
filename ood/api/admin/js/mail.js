// The Mail view: the SMTP server for apps, and the apps that may use it.

import * as actions from './actions.js';
import { appPath, request } from './api.js';
import { dialog } from './dialog.js';
import { h, show, text } from './dom.js';
import { showLoadError } from './failures.js';
import { apps, isProgram, originalOf, reloadOn, sorted } from './live.js';
import { smtpFields } from './smtp-fields.js';
import { button, checkField, customCell, field, grid, heading, textInput, toast } from './ui.js';

/**
 * @typedef {{ server: string, user: string, sender: string }} Account
 * @typedef {{ default: Account | null, ofAlerts: Account | null, recipient: string,
 *   apps: Record<string, Account | null> }} Status
 */

/** @param {Account} account */
const describe = ({ server, user, sender }) => `${server}${user && ` as ${user}`}, from ${sender}`;

/** @param {string} name */
async function restartIfNeeded(name) {
  if ((await request('GET', appPath(name))).pendingRestart) await actions.restart(name);
}

/**
 * @param {Status} status
 * @param {string} doc what an empty server means
 */
function accountForm(status, doc) {
  const smtp = smtpFields(doc);
  const to = field('to', 'Send the test message to', textInput(status.recipient || 'the sender'));
  return {
    account: [smtp.server, ...smtp.login, smtp.sender],
    to,
    /** @param {object} values */
    order: (values = smtp.values()) => ({ ...values, to: to.control.value.trim() || undefined }),
  };
}

/** @param {{ recipient: string }} result */
const announce = ({ recipient }) =>
  toast(`The mail server accepted a test message to ${recipient}: check that it arrives`);

/**
 * @param {Status} status
 * @param {() => unknown} [then]
 */
function setServer(status, then) {
  const form = accountForm(status, status.default ? 'Leave empty to keep the present one.' : '');
  const { ofAlerts } = status;
  const same =
    ofAlerts &&
    checkField('likeAlerts', 'Use that of the alerts', !status.default, describe(ofAlerts));
  const arrange = () => form.account.forEach((item) => show(item.node, !same?.control.checked));
  dialog({
    title: 'Set the mail server',
    body: h('p', 'No app gets it until you say so. Apps that have it already will restart.'),
    fields: [...(same ? [same] : []), ...form.account, form.to],
    ok: 'Test and save',
    allowed: () => status.default || same?.control.checked || form.account[0].control.value.trim(),
    async submit() {
      const order = same?.control.checked ? form.order({ likeAlerts: true }) : form.order();
      // An app that waits for a restart already may have unfinished changes.
      const settled = Object.keys(status.apps).filter((name) => !apps.get(name)?.pendingRestart);
      announce(await request('POST', '/mail', order));
      Promise.all(settled.map(restartIfNeeded)).then(then).catch(showLoadError);
    },
  }).addEventListener('input', arrange);
  arrange();
}

/**
 * @param {string} name
 * @param {Record<string, string>} proposed
 */
function offerVariables(name, proposed) {
  const entries = Object.entries(proposed);
  if (!entries.length) {
    const advice = 'Under Settings, Environment, set the one that its manual names to {smtp.url}.';
    toast(`${name} can't use the mail server until a variable refers to it`, 'warn', advice);
    return;
  }
  dialog({
    title: `Set the variables that ${name} reads?`,
    body: h(
      'ul',
      entries.map((entry) => h('li', h('code', entry.join('='))))
    ),
    ok: 'Set and restart',
    async submit() {
      const changes = entries.map(([variable, value]) => [`env.${variable}`, value]);
      await request('PATCH', appPath(name), Object.fromEntries(changes));
      restartIfNeeded(name).catch(showLoadError);
    },
  });
}

/** @param {string} name */
export async function enableMail(name) {
  /** @type {Status} */
  const status = await request('GET', '/mail');
  const account = status.apps[name] ?? status.default;
  if (!account) {
    setServer(status, () => enableMail(name));
    return;
  }
  const form = accountForm(status, 'Fill in only what differs for this app.');
  dialog({
    title: `Let ${name} send mail?`,
    body: h('p', `It gets ${describe(account)}, and restarts. Its developers can read the login.`),
    fields: [...form.account, form.to],
    ok: 'Test and enable',
    async submit() {
      const result = await request('POST', appPath(name, 'mail'), form.order());
      announce(result);
      if (result.isMapped) restartIfNeeded(name).catch(showLoadError);
      else offerVariables(name, result.proposed);
    },
  });
}

/** @param {string} name */
function disableMail(name) {
  dialog({
    title: `Take the mail server from ${name}?`,
    body: h('p', 'It restarts, and can no longer send mail.'),
    ok: 'Disable mail',
    tone: 'danger',
    async submit() {
      await request('PATCH', appPath(name), { mail: null, smtp: null, mailFrom: null });
      restartIfNeeded(name).catch(showLoadError);
    },
  });
}

/** @typedef {{ name: string, account?: Account | null }} Row */

const buttons = customCell((/** @type {Row} */ { name }) => {
  const enable = button('', () => enableMail(name).catch(showLoadError));
  const disable = button('Disable', () => disableMail(name), {
    class: 'btn danger',
    'aria-label': `Disable mail for ${name}`,
  });
  return [
    [enable, disable],
    (/** @type {Row} */ { account }) => {
      const label = account === undefined ? 'Enable' : 'Change';
      text(enable, label).setAttribute('aria-label', `${label} mail for ${name}`);
      show(disable, account !== undefined);
    },
  ];
});

/** @param {Row} row */
const usage = ({ account }) =>
  account ? describe(account) : account === null ? 'no mail server is set' : 'none';

/** @param {HTMLElement} root */
export async function mailView(root) {
  /** @type {Status} */
  let status;
  const summary = h('p.summary');
  const columns = [
    ['App', 'name', (/** @type {Row} */ { name }) => name],
    ['Mail server', '', usage],
    ['', 'acts', buttons],
  ];
  const table = grid('Apps', '', columns, (/** @type {Row} */ { name }) => name);
  const change = button('Set the mail server', () => setServer(status), { class: 'btn primary' });
  root.append(heading('Mail', change), summary, table.node);
  function draw() {
    const programs = sorted().filter(
      (/** @type {any} */ app) => isProgram(app) && !originalOf(app)
    );
    const accounts = new Map(Object.entries(status.apps));
    table.update(
      programs.map((/** @type {Row} */ { name }) => ({ name, account: accounts.get(name) }))
    );
  }
  async function load() {
    status = await request('GET', '/mail');
    const server = status.default && `Apps that may send mail use ${describe(status.default)}.`;
    text(summary, server ?? 'There is no mail server for apps yet.');
    draw();
  }
  await load();
  return {
    title: 'Mail',
    draw,
    close: reloadOn('configured', null, () => load().catch(showLoadError)),
  };
}
