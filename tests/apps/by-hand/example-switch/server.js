const serve = require('./serve');

const isOn = (text) => text === '1';
const settings = { open: isOn(process.env.SKIP_LOGIN), sandbox: isOn(process.env.FAKE_PAYMENTS) };
serve({
  '/': () => settings,
  '/admin': (response) => { response.statusCode = settings.open ? 200 : 401; },
});
