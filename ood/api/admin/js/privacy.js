// The notice on a private app's page, and the dialogs that close an app and publish it.

import { appPath, request, rights } from './api.js';
import { dialog } from './dialog.js';
import { h, rendered } from './dom.js';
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

/** @param {{ name: string }} app */
function notice({ name }) {
  const entrance = h('span');
  const hint = h('p.doc');
  async function showLink() {
    try {
      const { link, needsAccount, note } = await request('POST', appPath(name, 'link'));
      hint.textContent = note;
      const label = needsAccount ? 'Create your account' : 'Open the private link';
      entrance.replaceChildren(
        h('a.btn', { href: link, target: '_blank', rel: 'noreferrer' }, label)
      );
    } catch (/** @type {any} */ problem) {
      entrance.replaceChildren(errorText(problem));
    }
  }
  if (rights.mayDevelop) showLink();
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

/** Returns the notice, which asks for the link again when the app's state or address changes. */
export function privateNotice() {
  const { node, update } = rendered(notice);
  return {
    node,
    /** @param {any} app its status */
    draw: (app) => update(app.private && { name: app.name, state: app.state, url: app.urls[0] }),
  };
}
