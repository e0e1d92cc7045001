// The buttons for remedies. Each uses the ordinary API, and none changes anything without a dialog.

import * as actions from './actions.js';
import { appPath, followSteps, lazy, request, rights } from './api.js';
import { dismissSigns, maintain } from './app-dialogs.js';
import { deployDialog, startDeployment } from './deploy-dialog.js';
import { SUBMITTED, dialog } from './dialog.js';
import { h } from './dom.js';
import { beginAction, tryAction } from './failures.js';
import { restore as restoreFile } from './file-dialogs.js';
import { appLink } from './format.js';
import { apps, problems } from './live.js';
import { enableMail } from './mail.js';
import { makePrivate, publish } from './privacy.js';
import { followUp } from './remedy-outcome.js';
import { plannedApps, settingsRemedy } from './remedy-settings.js';
import { rollbackDialog } from './rollback-dialog.js';
import { undoChange } from './settings-history.js';
import { confirmRestore, takeSnapshot } from './snapshots.js';
import { askForTerms } from './terms.js';
import { button, toast } from './ui.js';
import { pendingRebuild } from './unapplied.js';

/**
 * @typedef {import('./remedies.js').Remedy} Remedy
 * @typedef {import('./remedies.js').RemedyAction} RemedyAction
 * @typedef {import('./remedy-settings.js').Offer} Offer
 */

/**
 * By kind of action; null if the user may not take this one.
 * @typedef {Record<string, (action: RemedyAction) => Offer | null | Promise<Offer | null>>} Offers
 */

/** Characters with which a value from an app could look like another. */
const DISGUISING = /[\p{Cc}\p{Bidi_Control}]/u;

/** @type {(label: string, page: string) => Offers[string]} */
const link =
  (label, page) =>
  ({ app }) => ({ label, href: app ? appLink(app, page) : `#/${page}` });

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

/** @type {(app: string, wanted: string) => Promise<void>} */
async function restore(app, wanted) {
  /** @type {{ copies: { name: string }[] }} */
  const { copies } = await request('GET', appPath(app, 'copies'));
  const snapshot = copies.find(({ name }) => name === wanted);
  if (!snapshot) throw new Error(`${app} no longer has the snapshot ${wanted}`);
  confirmRestore(app, snapshot);
}

/** @type {(app: string, order: object) => Promise<boolean>} */
const deploying = (app, order) => startDeployment(app, order).then(() => true);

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

/** @type {(verb: string, label: string) => Offers[string]} */
const controlService = (verb, label) => (action) => {
  // The API does it only for an app whose problem calls for it.
  const isWanted = (/** @type {RemedyAction} */ { kind, target }) =>
    kind === action.kind && target === action.target;
  const app = problems.find(({ remedies }) =>
    remedies.some((/** @type {Remedy} */ remedy) => remedy.actions?.some(isWanted))
  )?.apps[0];
  if (!app) return null;
  const effect = `ood ${verb}s this service of the system, for all apps that use it.`;
  return confirmed(`${label} ${action.target}`, effect, () =>
    actions.occupy(app, `${label}ing ${action.target}`, async () => {
      await request('POST', appPath(app, 'services', action.target, verb));
      toast(`${action.target} ${verb}ed`);
      return true;
    })
  );
};

/** @type {Offers[string]} */
function deployment({ app, target: source, version: ref, flags }) {
  if (source && !rights.isAdmin) return null;
  const order = { source, ref, build: flags.includes('build'), fresh: flags.includes('fresh') };
  return { label: `Deploy ${app}`, open: () => deployDialog(app, order) };
}

/** @type {(label: string) => Offers[string]} */
const task = (label) => (action) => ({
  label,
  open: () => lazy('./tab-jobs.js', 'offerTask')(action),
});

/**
 * Puts a correction into the form "Add an app".
 * @type {Offers[string]}
 */
function addAgain(action) {
  const app = [...plannedApps.keys()].at(-1);
  if (!app) return { label: 'Add it again', href: '#/add' };
  if (action.settings.length) return settingsRemedy({ ...action, app });
  const value = action.version || action.target;
  const name = action.version ? 'ref' : action.target ? 'database' : 'source';
  function open() {
    const input = /** @type {HTMLInputElement} */ (document.querySelector(`main [name=${name}]`));
    if (value) {
      input.value = value.includes(',') && !action.version ? 'ask' : value;
      input.dispatchEvent(new Event('input', { bubbles: true }));
    }
    input.focus();
  }
  return { label: value ? 'Put it into the form' : 'Go to the form', open };
}

/** @type {Offers} */
const FOR_ALL = {
  why: link('See why', 'deaths'),
  traffic: link('See its traffic', 'deaths'),
  profile: link('See its CPU profile', 'deaths'),
  log: link('See the log', 'log'),
  status: (action) => link(action.app ? 'See its status' : 'See all apps', '')(action),
  audit: link('See vulnerabilities', 'releases'),
  releases: link('See its deployments', 'releases'),
  snapshots: link('See its deployments', 'releases'),
  report: ({ app }) => ({
    label: 'Download report',
    open: () => lazy('./download-report.js', 'downloadReport')(app),
  }),
};

/** @type {Offers} */
const FOR_WHOLE_SERVER = {
  certificates: link('See certificates', 'certificates'),
  certificate: link('See certificates', 'certificates'),
  backups: link('See backups', 'backups'),
  balancer: link('See the load balancer', 'services'),
  cluster: link('See the cluster', 'machines'),
};

/** @type {Offers} */
const FOR_DEVELOPERS = {
  restart: ({ app }) =>
    confirmed(`Restart ${app}`, 'New workers replace the current ones.', () =>
      actions.restart(app)
    ),
  deploy: deployment,
  update: (action) =>
    pendingRebuild(apps.get(action.app)) && !action.flags.length
      ? confirmed(
          `Rebuild ${action.app}`,
          'ood deploys its latest source code with its current variables.',
          () => deploying(action.app, { ifNew: true })
        )
      : deployment(action),
  patch: ({ app }) =>
    confirmed(
      `Patch ${app}`,
      'ood deploys the current release again, with the smallest package updates that fix its vulnerabilities.',
      () => deploying(app, { security: true })
    ),
  configure: settingsRemedy,
  plan: link('See its plan', 'plan'),
  add_cron_job: task('Add the cron job'),
  add_worker: task('Add the worker'),
  rollback: ({ app, target }) => ({
    label: `Roll back ${app}`,
    open: () => rollbackDialog(app, target),
  }),
};

/** @type {Offers} */
const FOR_SHELL_USERS = {
  restore_file: ({ app, target: path, version }) => ({
    label: 'Restore the file',
    open: () => restoreFile({ app, path, reload: () => {}, copy: version }),
  }),
};

/** @type {Offers} */
const FOR_ADMINISTRATORS = {
  start: ({ app }) =>
    confirmed(`Start ${app}`, 'It runs until you stop it.', () => actions.start(app)),
  stop: ({ app }) => ({ label: `Stop ${app}`, open: () => actions.confirmStop(app) }),
  scale: ({ app, target }) =>
    confirmed(
      Number(target) === apps.get(app).wanted + 1 ? 'Add a worker' : `Scale ${app} to ${target}`,
      `This changes the number of workers of ${app} to ${target}.`,
      () => actions.scale(app, target)
    ),
  start_maintenance: ({ app }) => ({
    label: 'Start maintenance',
    open: () => maintain(app, false),
  }),
  end_maintenance: ({ app }) =>
    confirmed('End maintenance', `Visitors can use ${app} again.`, async () => maintain(app, true)),
  dismiss_alerts: ({ app }) => ({
    label: 'Dismiss the alerts',
    open: () => dismissSigns(app),
  }),
  dismiss_step: ({ app, target }) =>
    confirmed('Dismiss', `ood won't show this for ${app} again.`, () =>
      request('DELETE', appPath(app, 'steps', target)).then(() => true)
    ),
  restore_snapshot: ({ app, target }) => ({
    label: 'Restore the snapshot',
    open: () => restore(app, target),
  }),
  take_snapshot: ({ app }) =>
    confirmed(`Take a snapshot of ${app}`, 'It is kept until you remove it.', () =>
      takeSnapshot(app)
    ),
  init: addAgain,
  refresh_clone: ({ app, target }) => ({
    label: `Refresh ${target}`,
    open: () => lazy('./tab-clones.js', 'refresh')(app, target),
  }),
  add_database: link('Add a database', 'database'),
  advance_sequences: ({ app, target: script }) =>
    confirmed('Move the sequence', 'New rows get higher IDs. No existing row changes.', () =>
      request('POST', appPath(app, 'databases', 'postgres', 'sequences'), { script }).then(
        () => true
      )
    ),
  start_service: controlService('start', 'Start'),
  restart_service: controlService('restart', 'Restart'),
  make_private: (action) =>
    apps.get(action.app).private
      ? link('See its private link', '')(action)
      : { label: `Make ${action.app} private`, open: () => makePrivate(action.app) },
  publish: ({ app }) => ({ label: `Publish ${app}`, open: () => publish(app) }),
  set_password: link('Set a password', 'settings'),
  set_git_token: link('Change the source', 'settings'),
  accept_terms: () => ({ label: 'Set up HTTPS', open: askForTerms }),
  mail: link('See the mail server', 'mail'),
  enable_mail: ({ app }) => ({ label: 'Enable mail', open: () => enableMail(app) }),
  chown: ({ app }) =>
    confirmed('Change the owner', `${app} gets its data directory and persistent files.`, () =>
      request('POST', appPath(app, 'chown')).then(() => true)
    ),
  apply_recipe: ({ app }) =>
    confirmed(
      'Apply the new recipe',
      'ood takes a snapshot, and deploys the same version again. Your own settings stay, and a rollback undoes it.',
      () => deploying(app, { newRecipe: true })
    ),
  test_notifications: link('Test notifications', 'notifications'),
  back_up: () =>
    confirmed(
      'Back up now',
      'ood copies the apps and their data to the backup repository.',
      backUp
    ),
  renew: ({ target }) =>
    confirmed(
      `Renew ${target}`,
      'ood requests a new certificate now. The CA limits how often you can do that.',
      () => renew(target)
    ),
};

/**
 * Undoes a change and restarts the app in one step: the undo alone repairs nothing.
 * @param {RemedyAction} undo
 * @param {string} reason the remedy's text, which names the settings and their values
 */
function undoAndRestart({ app, target }, reason) {
  if (!rights.mayDevelop || !apps.has(app)) return null;
  const change = reason.replace(/^it /, `${app} `).replace('; to undo that', '. ood undoes that');
  return confirmed(
    'Undo the change',
    `${change}, and restarts the app.`,
    async () => (await undoChange(app, target)) && actions.restart(app)
  );
}

/** @param {RemedyAction} action */
async function offerFor(action) {
  /** @type {Offers} */
  const allowed = {
    ...FOR_ALL,
    ...(!rights.isLimited && FOR_WHOLE_SERVER),
    ...(rights.mayDevelop && FOR_DEVELOPERS),
    ...(rights.mayUseShell && FOR_SHELL_USERS),
    ...(rights.isAdmin && FOR_ADMINISTRATORS),
  };
  // Settings may also be those of an app that is being added.
  const lacksApp = action.app && !apps.has(action.app) && action.kind !== 'configure';
  return lacksApp ? null : (allowed[action.kind]?.(action) ?? null);
}

/**
 * Lets the last step of a remedy start the check of its result, once it has been carried out.
 * @param {Offer} offer
 * @param {() => () => void} begin returns the function that starts the check
 * @returns {Offer}
 */
function checked(offer, begin) {
  if (!offer.open) return offer;
  async function open() {
    const done = begin();
    if (offer.continues) return offer.open?.(done);
    await offer.open?.();
    const opened = [...document.querySelectorAll('dialog')].at(-1);
    return opened?.addEventListener('close', () => opened.returnValue === SUBMITTED && done());
  }
  return { label: offer.label, open };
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
 * Returns the buttons for a remedy, or null unless the user may take all of its steps.
 * @param {Remedy} remedy
 */
export async function remedyButton(remedy) {
  if (DISGUISING.test(remedy.command ?? '')) return null;
  const steps = remedy.actions ?? [];
  const offers =
    steps[0]?.kind === 'undo'
      ? [undoAndRestart(steps[0], remedy.text ?? '')]
      : await Promise.all(steps.map(offerFor));
  if (!offers.length || !offers.every((offer) => offer !== null)) return null;
  const last = offers.length - 1;
  offers[last] = checked(offers[last], () => followUp(remedy));
  const controls = offers.reduceRight(chain, []).map(control);
  return controls.length > 1
    ? h(
        'span.actions',
        controls.map((node, at) => [at > 0 && 'then', node])
      )
    : controls[0];
}
