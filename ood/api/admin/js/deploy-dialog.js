// The Deploy dialog, which says what it will deploy.

import { appPath, request, rights } from './api.js';
import { archive, deploy, sourceOf } from './deploying.js';
import { dialog } from './dialog.js';
import { h, text } from './dom.js';
import { appLink } from './format.js';
import { maskCredentials } from './secrets.js';
import { button, checkField, factRows, field, textInput } from './ui.js';
import { releaseText } from './verdict.js';

/**
 * @typedef {{ source?: string, ref?: string, build?: boolean, fresh?: boolean }} Order
 * @typedef {{ ref: string, pinned: boolean, newer: string, newerRef: string }} Update
 * @typedef {{ source?: string, ref?: string, cwd?: string }} Origin
 */

/** @param {string} ref */
const shortRef = (ref) => (/^[0-9a-f]{40,}$/.test(ref) ? ref.slice(0, 7) : ref);

/**
 * Describes what an order deploys. As in the API, a new source doesn't inherit the app's ref.
 * @param {Order} order
 * @param {Origin} origin
 * @param {Update} [update]
 */
function targetText({ source, ref }, origin, update) {
  const from = source || origin.source || origin.cwd || "the app's own directory";
  if (ref) return `${shortRef(ref)} of ${from}`;
  if (source) return source;
  if (!update) return `${origin.ref || 'the current contents'} of ${from}`;
  if (update.pinned) return `${shortRef(update.ref)} of ${from}`;
  return `the latest from ${update.ref || 'the default branch'} of ${from}`;
}

/**
 * Returns the stored source in place of its masked form, which is all that the page shows.
 * @param {string} source
 * @param {Origin} origin
 */
function unmasked(source, { source: stored = '' }) {
  if (!source.includes('***')) return source;
  if (stored && source === maskCredentials(stored)) return stored;
  throw new Error('Replace *** in the source with its token or password.');
}

/**
 * Resolves once the deployment has begun, and rejects if it is refused.
 * @param {string} name
 * @param {object} order
 */
export async function startDeployment(name, order) {
  await deploy(name, order);
  location.hash = appLink(name, 'releases');
}

/**
 * @param {string} name
 * @param {Order} [preset] the initial values of the fields
 */
export async function deployDialog(name, preset = {}) {
  // The live status can be a second old, and then disagree with the settings about a pin.
  const paths = [appPath(name), appPath(name, 'config'), appPath(name, 'releases')];
  const [status, origin, { releases }] = await Promise.all(
    paths.map((path) => request('GET', path))
  );
  const running = releases.find((/** @type {{ current: boolean }} */ { current }) => current);
  /** @type {Update | undefined} */
  const update = status.update;
  const isNpm = origin.source?.startsWith('npm:');
  const ref = field(
    'ref',
    'Branch, tag or commit',
    textInput(shortRef(update?.ref ?? '')),
    'For git repositories. Later deployments follow it too; a commit or tag pins the app.'
  );
  const source = field(
    'source',
    'Source',
    textInput("the app's current source"),
    'A git URL, npm:NAME, or the path of a directory or archive on the server.'
  );
  const file = archive(source);
  const build = checkField('build', "Run the package's build script", preset.build);
  const fresh = checkField('fresh', 'Build without caches', preset.fresh);
  const skip = checkField('snapshot', 'Skip the snapshot');
  ref.control.value = preset.ref ?? '';
  source.control.value = preset.source ?? '';
  const options = rights.isAdmin ? [source, file, build, fresh, skip] : [file, build, fresh];
  const isOpen = !update || isNpm || Boolean(preset.source || preset.build || preset.fresh);
  const target = h('b.source');
  const progress = h('span.summary', { role: 'status' });
  const pin = h(
    'p.warn',
    `${name} is pinned to ${shortRef(update?.ref ?? '')}, so that version is deployed.`,
    !isNpm && ' To get new commits, enter a branch, or HEAD for the default one.'
  );

  function describe() {
    const order = {
      source: source.control.value.trim() || file.file?.name,
      ref: ref.control.value.trim(),
    };
    text(target, maskCredentials(targetText(order, origin, update)));
    pin.hidden = !update?.pinned || Boolean(order.source || order.ref);
    useNewer.hidden = !update?.newerRef || update.newerRef === (order.ref || update.ref);
  }
  function chooseNewer() {
    ref.control.value = update?.newerRef;
    describe();
  }
  const useNewer = button('Use this version', chooseNewer, { class: 'btn small' });
  const newer = update?.newer && h('span.actions', update.newer, useNewer);
  const body = h(
    'div.stack',
    { oninput: describe, onchange: describe, ondrop: describe },
    h(
      'dl.facts',
      factRows({
        'Current release': running && releaseText(running),
        'Will deploy': target,
        Available: newer,
      })
    ),
    pin,
    ref.node,
    h(
      'details',
      { open: isOpen },
      h('summary', 'Other source and options'),
      h(
        'div.stack',
        options.map(({ node }) => node)
      )
    ),
    progress
  );
  describe();
  dialog({
    title: `Deploy ${name}`,
    ok: 'Deploy',
    body,
    fields: [ref, ...options],
    submit: async (stoppable) => {
      const from = await stoppable((signal) => sourceOf(source, file, progress, signal));
      await startDeployment(name, {
        source: unmasked(from, origin) || undefined,
        ref: ref.control.value.trim() || undefined,
        build: build.control.checked || undefined,
        fresh: fresh.control.checked || undefined,
        snapshot: skip.control.checked ? 'none' : undefined,
      });
    },
  });
}
