// The buttons for remedies. Each uses the ordinary API, and none changes anything without a dialog.

import * as actions from './actions.js';
import { appPath, followSteps, request, rights } from './api.js';
import { deployDialog, startDeployment } from './deploy-dialog.js';
import { dialog } from './dialog.js';
import { h } from './dom.js';
import { beginAction, tryAction } from './failures.js';
import { appLink } from './format.js';
import { apps } from './live.js';
import { enableMail } from './mail.js';
import { makePrivate, publish } from './privacy.js';
import { deploymentOrder, matchForm, settingsChange, splitCommands } from './remedy-commands.js';
import { settingsRemedy } from './remedy-settings.js';
import { rollbackDialog } from './rollback-dialog.js';
import { undoChange } from './settings-history.js';
import { confirmRestore, takeSnapshot } from './snapshots.js';
import { askForTerms } from './terms.js';
import { button, toast } from './ui.js';
import { pendingRebuild } from './unapplied.js';

/**
 * @typedef {import('./remedy-commands.js').Offer} Offer
 * @typedef {Record<string, (values: Record<string, string>) => Offer>} Offers by form of command
 */

/** @type {(label: string, page: string) => Offers[string]} */
const link =
  (label, page) =>
  ({ APP }) => ({ label, href: APP ? appLink(APP, page) : `#/${page}` });

/** @type {(label: string, effect: string, run: () => Promise<unknown>) => Offer} `run` tells whether it has succeeded */
const confirmed = (label, effect, run) => ({
  label,
  continues: true,
  open: (next) =>
    dialog({
      title: `${label}?`,
      body: h('p', effect),
      ok: label,
      submit: () => void tryAction(`"${label}"`, async () => (await run()) && next?.()),
    }),
});

/** @type {(app: string, release?: string) => Offer} */
const rollback = (app, release) => ({
  label: `Roll back ${app}`,
  open: () => rollbackDialog(app, release),
});

/** @type {(app: string, wanted: string) => Promise<void>} */
async function restore(app, wanted) {
  /** @type {{ copies: { name: string }[] }} */
  const { copies } = await request('GET', appPath(app, 'copies'));
  const snapshot = copies.find(({ name }) => name === wanted);
  if (!snapshot) throw new Error(`${app} no longer has the snapshot ${wanted}`);
  confirmRestore(app, snapshot);
}

async function backUp() {
  toast('Backup started');
  const { result } = /** @type {any} */ (await followSteps('/backups', undefined, () => {}));
  if (result.gaps.length) toast('Backup created, but it is incomplete', 'warn');
  else toast('Backup complete');
  return !result.gaps.length;
}

/** @param {string} name */
async function renew(name) {
  await request('POST', `/certificates/${encodeURIComponent(name)}/renew`);
  toast(`${name} renewed`);
  return true;
}

/** @type {Offers} */
const FOR_ALL = {
  'why APP': link('See why', 'deaths'),
  'traffic APP': link('See its traffic', 'deaths'),
  'profile APP': link('See its CPU profile', 'deaths'),
  'log APP': link('See the log', 'log'),
  'status APP': link('See its status', ''),
  'audit APP': link('See vulnerabilities', 'releases'),
  'releases|snapshots APP': link('See its deployments', 'releases'),
  status: link('See all apps', ''),
};

/** @type {Offers} */
const FOR_WHOLE_SERVER = {
  'cert list': link('See certificates', 'certificates'),
  'cert show NAME': link('See certificates', 'certificates'),
  'backup list': link('See backups', 'backups'),
  'lb show-servers NAME': link('See the load balancer', 'services'),
  cluster: link('See the cluster', 'machines'),
};

/** @type {Offers} */
const FOR_DEVELOPERS = {
  'restart APP': ({ APP }) =>
    confirmed(`Restart ${APP}`, 'New workers replace the current ones.', () =>
      actions.restart(APP)
    ),
  'update APP --security': ({ APP }) =>
    confirmed(
      `Patch ${APP}`,
      'ood deploys the current release again, with the smallest package updates that fix its vulnerabilities.',
      () => startDeployment(APP, { security: true })
    ),
  'config -a APP --undo ID': ({ APP, ID }) =>
    confirmed('Undo the change', 'These settings get their previous values back.', () =>
      undoChange(APP, ID)
    ),
  'rollback APP': ({ APP }) => rollback(APP),
  'rollback APP RELEASE': ({ APP, RELEASE }) => rollback(APP, RELEASE),
};

/** @type {Offers} */
const FOR_ADMINISTRATORS = {
  'start APP': ({ APP }) =>
    confirmed(`Start ${APP}`, 'It runs until you stop it.', () => actions.start(APP)),
  'stop APP': ({ APP }) => ({ label: `Stop ${APP}`, open: () => actions.confirmStop(APP) }),
  'scale APP COUNT': ({ APP, COUNT }) =>
    confirmed(`Scale ${APP} to ${COUNT}`, 'This changes its number of workers.', () =>
      actions.scale(APP, COUNT)
    ),
  'maintenance APP on': ({ APP }) => ({
    label: 'Start maintenance',
    open: () => actions.maintain(APP, false),
  }),
  'maintenance APP off': ({ APP }) =>
    confirmed('End maintenance', `Visitors can use ${APP} again.`, async () =>
      actions.maintain(APP, true)
    ),
  'dismiss APP': ({ APP }) => ({
    label: 'Dismiss the alerts',
    open: () => actions.dismissSigns(APP),
  }),
  'dismiss APP --step ID': ({ APP, ID }) =>
    confirmed('Dismiss', `ood won't show this for ${APP} again.`, () =>
      request('DELETE', appPath(APP, 'steps', ID))
    ),
  'rollback APP --snapshot NAME': ({ APP, NAME }) => ({
    label: 'Restore the snapshot',
    open: () => restore(APP, NAME),
  }),
  'snapshots take APP': ({ APP }) =>
    confirmed(`Take a snapshot of ${APP}`, 'It is kept until you remove it.', () =>
      takeSnapshot(APP)
    ),
  'database add APP ENGINE': link('Add a database', 'database'),
  'private APP': ({ APP }) =>
    apps.get(APP).private
      ? link('See its private link', '')({ APP })
      : { label: `Make ${APP} private`, open: () => makePrivate(APP) },
  'publish APP': ({ APP }) => ({ label: `Publish ${APP}`, open: () => publish(APP) }),
  'password APP *': link('Set a password', 'settings'),
  'config -a APP --git-token': link('Change the source', 'settings'),
  mail: link('See the mail server', 'mail'),
  'mail enable APP': ({ APP }) => ({ label: 'Enable mail', open: () => enableMail(APP) }),
  'chown APP': ({ APP }) =>
    confirmed('Change the owner', `${APP} gets its data directory and persistent files.`, () =>
      request('POST', appPath(APP, 'chown'))
    ),
  'update APP --new-recipe': ({ APP }) =>
    confirmed(
      'Apply the new recipe',
      'ood takes a snapshot, and deploys the same version again. Your own settings stay, and a rollback undoes it.',
      () => startDeployment(APP, { newRecipe: true })
    ),
  'notify --test': link('Test notifications', 'notifications'),
  backup: () =>
    confirmed(
      'Back up now',
      'ood copies the apps and their data to the backup repository.',
      backUp
    ),
  'cert renew NAME': ({ NAME }) =>
    confirmed(
      `Renew ${NAME}`,
      'ood requests a new certificate now. The CA limits how often you can do that.',
      () => renew(NAME)
    ),
};

/** @param {string[]} words */
async function offerFor(words) {
  const change = settingsChange(words);
  if (rights.isAdmin && change?.changes.join() === 'acmeAgreeTos,true')
    return { label: 'Set up HTTPS', open: askForTerms };
  if (change) return settingsRemedy(change);
  const updated = matchForm('update APP', words)?.APP;
  if (updated && rights.mayDevelop && pendingRebuild(apps.get(updated)))
    return confirmed(
      `Rebuild ${updated}`,
      'ood deploys its latest source code with its current variables.',
      () => startDeployment(updated, { ifNew: true })
    );
  const order = deploymentOrder(words);
  if (order && apps.has(order.app) && (order.source ? rights.isAdmin : rights.mayDevelop))
    return { label: `Deploy ${order.app}`, open: () => deployDialog(order.app, order) };
  const allowed = {
    ...FOR_ALL,
    ...(!rights.isLimited && FOR_WHOLE_SERVER),
    ...(rights.mayDevelop && FOR_DEVELOPERS),
    ...(rights.isAdmin && FOR_ADMINISTRATORS),
  };
  for (const [form, offer] of Object.entries(allowed)) {
    const values = matchForm(form, words);
    if (values && (!('APP' in values) || apps.has(values.APP))) return offer(values);
  }
  return null;
}

/**
 * Puts a step before the others. It may end the problem, and so remove the buttons, which is why
 * the next dialog follows by itself where it can.
 * @param {Offer[]} later
 * @param {Offer} offer
 * @returns {Offer[]}
 */
function chain(later, offer) {
  const [next, ...rest] = later;
  if (!offer.continues || !next?.open) return [offer, ...later];
  return [{ label: offer.label, open: () => offer.open?.(next.open) }, ...rest];
}

/** @param {Offer} offer */
const control = ({ label, href, open }) =>
  href
    ? h('a.btn.small', { href, hidden: href === location.hash }, label)
    : button(
        label,
        () =>
          Promise.resolve()
            .then(() => open?.())
            .catch((problem) => beginAction(`"${label}"`).failed(problem)),
        { class: 'btn small' }
      );

/**
 * Returns the buttons for a remedy's command, or null unless the user may take all of its steps.
 * @param {string} command
 */
export async function remedyButton(command) {
  const offers = await Promise.all(splitCommands(command).map(offerFor));
  if (!offers.length || !offers.every((offer) => offer !== null)) return null;
  const controls = offers.reduceRight(chain, []).map(control);
  return controls.length > 1
    ? h(
        'span.actions',
        controls.map((node, at) => [at > 0 && 'then', node])
      )
    : controls[0];
}
