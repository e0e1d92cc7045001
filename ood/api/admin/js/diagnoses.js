// An app's diagnoses, as on its Overview and Diagnostics tabs and in its report.

import { h } from './dom.js';
import { dateTime, escapeControls, onMachine } from './format.js';
import { remedyView } from './remedies.js';

/**
 * @typedef {{ function: string, file: string, line: number }} CodeLocation
 * @typedef {{ text: string, logged?: string, location: CodeLocation | null }} Evidence
 * @typedef {{ summary: string, evidence: Evidence[], time: string, advice: string,
 *   command: string, remedies?: { text: string, command: string }[], machine: string }} Diagnosis
 */

/** @param {CodeLocation} location */
export const locationText = ({ file, line }) => escapeControls(line ? `${file}:${line}` : file);

/** @param {Evidence} evidence */
export const locatedText = ({ text, logged, location }) =>
  h('p', escapeControls(logged || text), ' ', location && h('code.idle', locationText(location)));

/** @param {Diagnosis} diagnosis */
const diagnosisItem = ({ summary, evidence, advice, command, remedies, time, machine }) =>
  h(
    'li',
    h(
      'div.grow',
      h('b', escapeControls(summary)),
      evidence.map(locatedText),
      remedies?.length
        ? remedies.map((remedy) => remedyView(remedy))
        : command && remedyView({ text: advice, command }),
      h('small', `Last observed ${dateTime(time)}${onMachine({ machine })}`)
    )
  );

/**
 * @param {Diagnosis[]} diagnoses
 * @param {Node[]} links
 * @returns {Node[]} a card, or nothing
 */
export function diagnosisCard(diagnoses, ...links) {
  const title = h('div.heading', h('h2', 'Diagnoses'), links);
  const list = h('ul.problems', diagnoses.map(diagnosisItem));
  return diagnoses.length ? [h('section.card.notice.diagnoses', title, list)] : [];
}
