'use strict';
const globals = require('globals');

module.exports = [
  require('@eslint/js').configs.recommended,
  { rules: { 'no-unused-vars': ['error', { caughtErrorsIgnorePattern: '^_' }] } },
  // Outside tests, tsc also checks that a global exists where the file runs.
  { languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  { rules: { 'no-redeclare': ['error', { builtinGlobals: false }] } },
  {
    files: ['**/*.jsx', 'tests/apps/**/*.js'],
    languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } },
    // ESLint doesn't see that JSX uses a component.
    rules: { 'no-unused-vars': ['error', { varsIgnorePattern: '^[A-Z][a-z]' }] },
  },
  {
    files: ['ood/procmon/preload/{files,fileuse,realpaths}.cjs'],
    languageOptions: { ecmaVersion: 2015 }, // these are also loaded into Node 6
  },
];
