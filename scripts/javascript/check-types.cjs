// Runs `tsc --checkJs --strict` on the given files, except for tests. Unlike the tsc command, it
// reports nothing in the files that they import, which may be exempt.
'use strict';
const path = require('node:path');
const ts = require('typescript');

const MODULES = path.join(__dirname, 'node_modules');
const BROWSER_FILE = /^ood\/api\/admin\/|^docs\/|\/public\//;
const COMMON = {
  noEmit: true,
  checkJs: true,
  strict: true,
  target: 'es2022',
  module: 'preserve',
  moduleDetection: 'force',
  typeRoots: [path.join(MODULES, '@types')],
};
const NODE = { lib: ['es2022'], types: ['node'], baseUrl: MODULES };
const BROWSER = { lib: ['es2022', 'dom', 'dom.iterable'], types: [] };

/**
 * Prints the type errors in some files, and sets the exit status if there are any.
 * @param {string[]} files
 * @param {object} environment compiler options for where the files run
 */
function check(files, environment) {
  const { options, errors } = ts.convertCompilerOptionsFromJson({ ...COMMON, ...environment }, '.');
  const host = ts.createCompilerHost(options);
  const program = ts.createProgram(files, options, host);
  for (const file of files) {
    errors.push(...ts.getPreEmitDiagnostics(program, program.getSourceFile(file)));
  }
  process.stdout.write(ts.formatDiagnostics(errors, host));
  if (errors.length > 0) process.exitCode = 1;
}

const sources = process.argv.slice(2).filter((file) => !file.startsWith('tests/'));
const forBrowser = sources.filter((file) => BROWSER_FILE.test(file));
const forNode = sources.filter((file) => !BROWSER_FILE.test(file));
check(forBrowser, BROWSER);
check(forNode, NODE);
