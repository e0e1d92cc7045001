// The Diagnostics tab: diagnoses, crashes, errors, routes and the latest CPU profile.

import { appPath, request } from './api.js';
import { attention, unlisted } from './attention.js';
import { diagnosisCard } from './diagnoses.js';
import { errorTable, routeTable } from './diagnostic-tables.js';
import { h, rendered, show, text } from './dom.js';
import { downloadReport } from './download-report.js';
import { tryAction } from './failures.js';
import { apps, hasWorkers, isProgram, isSite, polled, redraw } from './live.js';
import { profileSections } from './profile.js';
import { crashList } from './tab-deaths.js';
import { button, toast } from './ui.js';

const DIAGNOSES_MS = 5_000;
const TABLES_MS = 15_000;
const ROUTES_SECONDS = 3600;
/** A screenful; the report has all routes. */
const ROUTES_SHOWN = 15;

/**
 * A button that is disabled, and has another label, while its work lasts.
 * @param {string} label
 * @param {string} action such as "Recording"
 * @param {string} className
 * @param {() => Promise<void>} work
 * @returns {HTMLButtonElement}
 */
function workButton(label, action, className, work) {
  async function run() {
    text(node, `${action} …`).disabled = true;
    await tryAction(action, work);
    text(node, label).disabled = false;
  }
  const node = button(label, run, { class: className });
  return node;
}

/**
 * @param {HTMLElement} root
 * @param {string} name
 */
export async function diagnosticsTab(root, name) {
  const found = polled(() => appPath(name, 'diagnostics'), DIAGNOSES_MS);
  const traffic = polled(() => appPath(name, `routes?seconds=${ROUTES_SECONDS}`), TABLES_MS);
  const latest = polled(() => appPath(name, 'profile'), TABLES_MS);
  let recordings = 0;
  const record = workButton('Record a CPU profile', 'Recording', 'btn develop', async () => {
    await request('POST', appPath(name, 'profile'), {});
    recordings += 1;
    redraw();
    toast('The CPU profile is at the end of this page');
  });
  const save = workButton('Download report', 'Downloading', 'btn', () => downloadReport(name));
  const state = h('p.grow.idle');
  const crashes = h('div.stack');
  const diagnoses = rendered(diagnosisCard);
  const errors = rendered(errorTable);
  const routes = rendered((/** @type {any} */ value) => routeTable(value, ROUTES_SHOWN));
  const profile = rendered(profileSections);
  const toolbar = h('div.toolbar', record, save);
  const findings = attention(name);
  root.append(
    toolbar,
    state,
    ...findings.nodes,
    diagnoses.node,
    crashes,
    errors.node,
    routes.node,
    profile.node
  );
  const hasErrors = () => found.ready.then(() => found.get()?.errors.length > 0);
  const [deaths] = await Promise.all([
    isProgram(apps.get(name)) ? crashList(crashes, name, hasErrors) : null,
    found.ready,
  ]);
  return {
    /** @param {{ type: string, running: boolean }} app */
    draw(app) {
      const result = found.get();
      const isOn = result?.enabled;
      const failure = found.error || traffic.error || latest.error;
      text(state, failure || 'The setting diagnostics is off for this app.');
      show(state, failure || !isOn);
      show(record, isOn && app.running && hasWorkers(app));
      findings.draw();
      diagnoses.update(unlisted(name, result?.diagnoses));
      errors.update(isOn && isProgram(app) && result.errors);
      routes.update(isOn && isSite(app) && traffic.get());
      profile.update(isOn && latest.get(recordings)?.profile);
    },
    close: deaths?.close,
  };
}
