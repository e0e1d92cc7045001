'use strict';
/**
 * Defines `process.send` in an app that has no IPC channel, as under `npm start`. Apps written for PM2 call
 * `process.send('ready')` without checking that it exists. The programs that an app runs don't get it.
 */

/**
 * Define it now if this is the start script's program. Return a function to call when the process listens: below a
 * wrapper such as cross-env, only that identifies the app.
 * @param {NodeJS.ProcessEnv} env
 * @param {() => void} onReady
 */
function provideSend(env, onReady) {
  const script = env.npm_lifecycle_event || '';
  const isBelowApp = env.OOD_GUARDED === 'listens';
  // Only a package manager changes the script's name for its child.
  const isStarted = !env.OOD_GUARDED || (env.OOD_SCRIPT ?? script) !== script;
  if (isStarted) env.OOD_SCRIPT = script;
  else delete env.OOD_SCRIPT;
  if (!isBelowApp) env.OOD_GUARDED = '1';

  function define() {
    if (isBelowApp || process.send || !require('worker_threads').isMainThread) return;
    process.send = function send(/** @type {unknown} */ message, /** @type {any[]} */ ...rest) {
      if (message === 'ready') onReady();
      const done = rest.find((argument) => typeof argument === 'function');
      if (done) process.nextTick(done, null);
      return true;
    };
  }
  if (isStarted || (script && env.OOD_WAIT_READY)) define();
  return () => {
    define();
    env.OOD_GUARDED = 'listens';
  };
}

module.exports = { provideSend };
