const serve = require('./serve');
const fs = require('node:fs');

// Adds missing keys to the file, as the package i18n does.
function translate(key) {
  const texts = JSON.parse(fs.readFileSync('locales/en.json'));
  if (!texts[key]) fs.writeFileSync('locales/en.json', JSON.stringify({ ...texts, [key]: key }));
  return texts[key] ?? key;
}
serve({ '/': () => ['hours', 'imprint'].map(translate) });
