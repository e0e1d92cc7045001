// The notice on a private app's page, and the dialogs that close an app and publish it.

import { appPath, request, rights } from './api.js';
import { dialog } from './dialog.js';
import { h, rendered } from './dom.js';
import { tryAction } from './failures.js';
import { forRole } from './role-text.js';
import { copyDialog } from './secrets.js';
import { askForTerms } from './terms.js';
import { button, checkField, errorText, toast } from './ui.js';

/**
 * @param {string} name
 * @param {() => void} [onNewLink] given to replace the link of an app that is already private
 */
export function makePrivate(name, onNewLink) {
  dialog({
    title: onNewLink ? `Replace the link to ${name}?` : `Make ${name} private?`,
    body: h(
      'p',
      'Only visitors who open the new link get in. Open WebSockets last until the app restarts.'
    ),
    ok: onNewLink ? 'Replace link' : 'Make private',
    async submit() {
      await request('POST', appPath(name, 'private'), { newLink: Boolean(onNewLink) });
      toast(onNewLink ? `${name} has a new link` : `${name} is private`);
      onNewLink?.();
    },
  });
}

/** @param {string} name */
export function publish(name) {
  const force = checkField('force', "Even if it has no login, or can't be checked");
  dialog({
    title: `Publish ${name}?`,
    body: h(
      'p',
      'Visitors will no longer need the private link. Create your account in the app first.'
    ),
    fields: [force],
    ok: 'Publish',
    async submit() {
      await request('POST', appPath(name, 'publish'), { force: force.control.checked });
      toast(`${name} is published`);
    },
  });
}

/**
 * @param {string} name
 * @param {string} variable
 */
async function showPassword(name, variable) {
  const { env } = await request('GET', appPath(name, 'config'));
  if (!env?.[variable]) throw new Error(`${name} no longer has the variable ${variable}.`);
  const doc = `It is in the variable ${variable}. If you have changed it in the app, use that one.`;
  copyDialog(`Password of ${name}`, 'Password', env[variable], doc);
}

/**
 * @param {string} name
 * @param {string} variable
 */
export const passwordButton = (name, variable) =>
  button('Show the password', () =>
    tryAction('Showing the password', () => showPassword(name, variable))
  );

/**
 * Says why a link would have no HTTPS yet; empty unless a certificate is on its way.
 * @param {Certificate} [certificate]
 */
export function httpsObstacle(certificate) {
  if (certificate?.state === 'pending') return 'ood is obtaining a certificate for HTTPS …';
  if (certificate?.state === 'failed')
    return `It has no certificate for HTTPS: ${certificate.trouble.join('; ')}.`;
  return certificate?.state === 'terms' && certificate.needsTerms ? "HTTPS isn't set up yet." : '';
}

/**
 * @typedef {{ state: string, trouble: string[], needsTerms: boolean }} Certificate
 * @param {{ name: string, certificate?: Certificate }} app
 */
function notice({ name, certificate }) {
  const entrance = h('span.actions');
  const hint = h('p.doc');
  async function showLink() {
    try {
      const { link, needsAccount, note, password } = await request('POST', appPath(name, 'link'));
      hint.textContent = note;
      const label = needsAccount ? 'Create your account' : 'Open the private link';
      entrance.replaceChildren(
        h('a.btn', { href: link, target: '_blank', rel: 'noreferrer' }, label),
        password ? passwordButton(name, password) : ''
      );
    } catch (/** @type {any} */ problem) {
      entrance.replaceChildren(errorText(problem));
    }
  }
  const obstacle = httpsObstacle(certificate);
  if (rights.mayDevelop && obstacle) {
    hint.textContent = `${forRole(obstacle)} Without it, the link's key and your password travel unencrypted.`;
    if (certificate?.needsTerms && rights.isAdmin)
      entrance.append(button('Set up HTTPS', askForTerms, { class: 'btn primary' }));
    entrance.append(button('Get the link without HTTPS', showLink));
  } else if (rights.mayDevelop) showLink();
  return h(
    'div.card.notice',
    h('p', 'This app is private: only visitors who have opened its link get in.'),
    hint,
    h(
      'div.actions',
      entrance,
      rights.isAdmin && [
        button('Publish', () => publish(name)),
        button('Replace link', () => makePrivate(name, showLink)),
      ]
    )
  );
}

/** Returns the notice, which asks for the link again when the app's state, address or certificate changes. */
export function privateNotice() {
  const { node, update } = rendered(notice);
  return {
    node,
    /** @param {any} status */
    draw: ({ private: isPrivate, name, state, urls, certificate }) =>
      update(isPrivate && { name, state, url: urls[0], certificate }),
  };
}
