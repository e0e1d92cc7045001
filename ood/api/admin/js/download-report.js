// Fills in the template of ood/common/html_report.py, as `ood report` does.

import { request } from './api.js';
import { saveFile } from './dom.js';

/** @param {string} app */
export async function downloadReport(app) {
  const { head, tail, sources } = await request('GET', '/ui/report.json');
  /** @type {{ missing: string[], [key: string]: unknown }} */
  const data = { app, time: new Date(), missing: [] };
  for (const { key, path, fields } of sources) {
    try {
      const response = await request('GET', path.replace('{app}', encodeURIComponent(app)));
      data[key] = JSON.parse(JSON.stringify(response, fields));
    } catch (problem) {
      data.missing.push(`${key} (${/** @type {Error} */ (problem).message})`);
    }
  }
  const json = JSON.stringify(data).replaceAll('<', '\\u003c');
  saveFile(`${app}-report.html`, [head, json, tail], 'text/html');
}
