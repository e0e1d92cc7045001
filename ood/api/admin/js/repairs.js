// Notices that a failed action has been made good, on this page or anywhere else.

import { appPath } from './api.js';
import { isUp, link, polled } from './live.js';

/**
 * @typedef {{ id: number, machine: string, kind: string, text: string, outcome: string,
 *   by: { via: string } }} Action
 */

/** A repair should show within seconds. Events won't do, because a hidden tab misses them. */
const POLL_MS = 3000;
/** Kinds of actions in the history that give an app other code, and those that give it new workers. */
const NEW_CODE = ['deploy_app', 'rollback_app'];
const NEW_WORKERS = [...NEW_CODE, 'start_app', 'restart_app', 'restart'];

/** @param {Action} action */
const keyOf = ({ machine, id }) => `${machine} ${id}`;

/**
 * Returns a check for a later success of the action that has just failed, or of one of `kinds`.
 * @param {string} [app]
 * @param {string[]} kinds
 */
function laterSuccess(app, kinds = []) {
  const query = new URLSearchParams({ limit: '50', ...(app && { app }) });
  const history = polled(() => `/actions?${query}`, POLL_MS);
  /** @type {Action[] | undefined} */
  let earlier;
  const latest = () => /** @type {Action[] | undefined} */ (history.get(link.actions)?.actions);
  history.ready.then(() => (earlier ??= latest()));
  return () => {
    earlier ??= latest();
    const failed = earlier?.find(({ outcome, by }) => outcome === 'failed' && by.via === 'page');
    const known = new Set(earlier?.map(keyOf));
    return (latest() ?? [])
      .filter((action) => action.outcome === 'done' && !known.has(keyOf(action)))
      .some(({ kind, text }) => kinds.includes(kind) || text === failed?.text);
  };
}

/**
 * Returns a check for an app's recovery without a command, as when its database is back, or a
 * wrong setting is reverted.
 * @param {string} name
 */
function recovery(name) {
  const status = polled(() => appPath(name), POLL_MS); // the live state lags behind the failure
  let wasUnwell = false;
  function hasRecovered() {
    const app = status.get();
    if (!app) return false;
    const isWell = isUp(app) && !app.pendingRestart && !app.problems.length;
    wasUnwell ||= !isWell;
    return wasUnwell && isWell;
  }
  status.ready.then(hasRecovered);
  return hasRecovered;
}

/**
 * Returns a check, to be called on each redraw, of whether a failure is over.
 * @param {string} [app]
 * @param {'code' | 'workers'} [changes] what the action was meant to replace
 * @returns {() => boolean}
 */
export function watchRepair(app, changes) {
  const checks = [laterSuccess(app, changes && { code: NEW_CODE, workers: NEW_WORKERS }[changes])];
  if (app && changes === 'workers') checks.push(recovery(app));
  return () => checks.some((check) => check());
}
