'use strict';
module.exports = [
  require('@eslint/js').configs.recommended,
  {
    rules: {
      'no-undef': 'off', // tsc checks this, and knows Node's globals
      'no-unused-vars': ['error', { caughtErrorsIgnorePattern: '^_' }],
    },
  },
];
