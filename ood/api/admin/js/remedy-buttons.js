// The buttons for remedies. Each uses the ordinary API, and none changes anything without a dialog.

import * as actions from './actions.js';
import { appPath, followSteps, request, rights } from './api.js';
import { deployDialog, startDeployment } from './deploy-dialog.js';
import { h } from './dom.js';
import { appLink } from './format.js';
import { apps } from './live.js';
import { matchForm, settingsChange, splitCommands } from './remedy-commands.js';
import { settingsRemedy } from './remedy-settings.js';
import { rollbackDialog } from './rollback-dialog.js';
import { confirmRestore, takeSnapshot } from './snapshots.js';
import { button, dialog, showError, toast } from './ui.js';

/**
 * @typedef {{ label: string, href?: string, open?: () => unknown }} Offer
 * @typedef {Record<string, (values: Record<string, string>) => Offer>} Offers by form of command
 */

/** @type {(label: string, page: string) => Offers[string]} */
const link =
  (label, page) =>
  ({ APP }) => ({ label, href: APP ? appLink(APP, page) : `#/${page}` });

/** @type {(label: string, effect: string, run: () => Promise<unknown>) => Offer} */
const confirmed = (label, effect, run) => ({
  label,
  open: () =>
    dialog({
      title: `${label}?`,
      body: h('p', effect),
      ok: label,
      submit: () => void run().catch(showError),
    }),
});

/** @type {(app: string, preset?: import('./deploy-dialog.js').Order) => Offer} */
const deployment = (app, preset) => ({
  label: `Deploy ${app}`,
  open: () => deployDialog(app, preset),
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
  if (result.gaps.length) toast('Backup created, but it is incomplete', 'bad');
  else toast('Backup complete');
}

/** @param {string} name */
async function renew(name) {
  await request('POST', `/certificates/${encodeURIComponent(name)}/renew`);
  toast(`${name} renewed`);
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
  'deploy|update APP': ({ APP }) => deployment(APP),
  'deploy|update APP --build': ({ APP }) => deployment(APP, { build: true }),
  'deploy|update APP --fresh': ({ APP }) => deployment(APP, { fresh: true }),
  'deploy|update APP --ref REF': ({ APP, REF }) => deployment(APP, { ref: REF }),
  'update APP --security': ({ APP }) =>
    confirmed(
      `Patch ${APP}`,
      'ood deploys the current release again, with the smallest package updates that fix its vulnerabilities.',
      () => startDeployment(APP, { security: true })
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
  'rollback APP --snapshot NAME': ({ APP, NAME }) => ({
    label: 'Restore the snapshot',
    open: () => restore(APP, NAME),
  }),
  'snapshots take APP': ({ APP }) =>
    confirmed(`Take a snapshot of ${APP}`, 'It is kept until you remove it.', () =>
      takeSnapshot(APP)
    ),
  'database add APP ENGINE': link('Add a database', 'database'),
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
function offerFor(words) {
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

/** @param {Offer} offer */
const control = ({ label, href, open }) =>
  href
    ? h('a.btn.small', { href, hidden: href === location.hash }, label)
    : button(label, () => Promise.resolve().then(open).catch(showError), { class: 'btn small' });

/**
 * Returns the buttons for a remedy's command, or null unless the user may take all of its steps.
 * @param {string} command
 */
export async function remedyButton(command) {
  const steps = splitCommands(command);
  const change = settingsChange(steps[0] ?? []);
  const offers = steps.slice(change ? 1 : 0).map(offerFor);
  // Saving may end the problem, and remove its buttons, so the next dialog follows by itself.
  if (change) offers.unshift(await settingsRemedy(change, offers[0]?.open ? offers.shift() : null));
  const controls = offers.map((offer) => offer && control(offer));
  if (!controls.length || controls.includes(null)) return null;
  return controls.length > 1
    ? h(
        'span.actions',
        controls.map((node, at) => [at > 0 && 'then', node])
      )
    : controls[0];
}
