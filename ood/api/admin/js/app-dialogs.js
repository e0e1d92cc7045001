// Actions that only an app's own page offers, and that the first view needn't load.

import { runAction } from './actions.js';
import { appPath, request } from './api.js';
import { dialog } from './dialog.js';
import { h } from './dom.js';
import { checkField, field, textInput, toast } from './ui.js';

/** @param {string} name */
export function dismissSigns(name) {
  const expected = checkField('expected', 'These programs belong to the app; never report them');
  dialog({
    title: `Dismiss the intrusion alerts of ${name}?`,
    ok: 'Dismiss',
    fields: [expected],
    body: h(
      'p',
      "If you can't explain them, stop the app first, and see: ood help incident-response"
    ),
    submit: async () => {
      await request('POST', appPath(name, 'dismiss'), { expected: expected.control.checked });
      toast(`Intrusion alerts of ${name} dismissed`);
    },
  });
}

/**
 * @param {string} name
 * @param {boolean} isOn
 */
export function maintain(name, isOn) {
  const send = (/** @type {object} */ body) => request('POST', appPath(name, 'maintenance'), body);
  if (isOn)
    return runAction(name, 'Ending maintenance', 'is back from maintenance', () =>
      send({ on: false })
    );
  const message = field(
    'message',
    'Message for visitors',
    h('textarea', { rows: 3 }),
    'Leave empty for the default message.'
  );
  const hold = field(
    'hold',
    'Hold requests for',
    textInput('0'),
    'How long requests wait for the maintenance to end before visitors see the message, such as 30s.'
  );
  return void dialog({
    title: `Put ${name} into maintenance`,
    ok: 'Start maintenance',
    fields: [message, hold],
    body: h(
      'p',
      'Visitors get the message, with status 503, until you end it. The app keeps running.'
    ),
    submit: async () => {
      try {
        await send({
          on: true,
          message: message.control.value.trim() || undefined,
          hold: hold.control.value.trim() || undefined,
        });
      } catch (/** @type {any} */ problem) {
        for (const fault of problem.faults ?? [])
          if (fault.key === 'maintenance') fault.key = 'hold';
        throw problem;
      }
      toast(`${name} is in maintenance`);
    },
  });
}
