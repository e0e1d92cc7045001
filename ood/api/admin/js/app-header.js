// The top of an app's page: its name and state, one primary action, and a menu with the others.

import * as actions from './actions.js';
import { lazy, rights } from './api.js';
import { dismissSigns, maintain } from './app-dialogs.js';
import { deleteDialog } from './delete-dialog.js';
import { h, rendered, show, text } from './dom.js';
import { tryAction } from './failures.js';
import { appLink } from './format.js';
import { advice, apps, isSite, originalOf, problems } from './live.js';
import { menu } from './menu.js';
import { canRestart, shownState, siteLink } from './overview.js';
import { makePrivate } from './privacy.js';
import { rename } from './rename.js';
import { ariaDisable, badge, button, hostName } from './ui.js';

const deployDialog = lazy('./deploy-dialog.js', 'deployDialog');

/**
 * Returns what the user may do with an app now. The first is the primary action.
 * @param {any} app its status
 * @returns {import('./menu.js').MenuItem[]}
 */
function actionsOn(app) {
  const { name, running, maintenance } = app;
  const { isAdmin, mayDevelop } = rights;
  if (!mayDevelop) return [];
  const hasAlerts = [...problems, ...advice].some(
    (item) => item.kind === 'intrusion' && item.apps.includes(name)
  );
  return [
    { label: 'Start', when: !running && isAdmin, run: () => actions.start(name) },
    {
      label: 'Deploy',
      when: app.type !== 'proxy',
      run: () => tryAction('Deployment', () => deployDialog(name)),
    },
    {
      label: running ? 'Restart' : 'Start',
      when: canRestart(app),
      run: () => actions.restart(name),
    },
    {
      label: 'Run now',
      when: isAdmin && running && app.job && app.state !== 'online',
      run: () => actions.start(name),
    },
    {
      label: maintenance ? 'End maintenance' : 'Start maintenance',
      when: isAdmin && isSite(app),
      run: () => maintain(name, maintenance),
    },
    {
      label: 'Dismiss intrusion alerts',
      when: isAdmin && hasAlerts,
      run: () => dismissSigns(name),
    },
    {
      label: 'Make private',
      when: isAdmin && isSite(app) && !app.private,
      run: () => makePrivate(name),
    },
    { label: 'Rename', when: isAdmin, run: () => rename(name) },
    { label: 'Stop', when: isAdmin && running, danger: true, run: () => actions.confirmStop(name) },
    { label: 'Delete', when: isAdmin, danger: true, run: () => deleteDialog(app) },
  ].filter(({ when }) => when);
}

/** @param {{ original: string, isKnown: boolean, branch: string }} origin */
const originLine = ({ original, isKnown, branch }) =>
  h(
    'p.doc',
    branch ? `Preview of the branch ${branch} of ` : 'Clone of ',
    isKnown ? h('a', { href: appLink(original, 'clones') }, original) : original
  );

/** @param {string} name */
export function appHeader(name) {
  const state = badge('stopped');
  const site = siteLink();
  const origin = rendered(originLine);
  /** @type {import('./menu.js').MenuItem[]} */
  let offered = [];
  const primary = button('', () => offered[0].run(), { class: 'btn primary' });
  const more = menu('More actions');
  return {
    node: h(
      'div.app-header',
      { 'data-home-of': name },
      h(
        'div.named',
        h('h1', { tabindex: '-1' }, hostName(name)),
        state.node,
        h('div.byline', site.node, origin.node)
      ),
      h('div.actions', primary, more.node)
    ),
    /** @param {any} app its status */
    draw(app) {
      const original = originalOf(app);
      state.set(shownState(app));
      site.update(app);
      origin.update(
        original && { original, isKnown: apps.has(original), branch: app.previewBranch }
      );
      offered = actionsOn(app);
      show(text(primary, offered[0]?.label ?? ''), offered.length);
      ariaDisable(primary, actions.work.has(name));
      more.update(offered.slice(1));
    },
  };
}
