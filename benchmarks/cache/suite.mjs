// Runs http-tests/cache-tests against a cache and prints each test's kind and result as JSON.
//   node suite.mjs DIRECTORY URL [TEST]
import { pathToFileURL } from 'node:url'

const [directory, base, only] = process.argv.slice(2)
const load = path => import(pathToFileURL(`${directory}/${path}`))
const { runTests, getResults } = await load('test-engine/client/runner.mjs')
const { determineTestResult, resultTypes } = await load('test-engine/lib/results.mjs')
const suites = (await load('tests/index.mjs')).default
const wanted = test => !only || test.id === only
const chosen = suites.map(suite => ({ ...suite, tests: suite.tests.filter(wanted) }))
if (only) chosen.forEach(suite => suite.tests.forEach(test => { test.dump = true }))

await runTests(chosen, false, base)
const results = getResults()
const names = new Map(Object.entries(resultTypes).map(([name, type]) => [type, name]))
const found = {}
for (const { tests } of chosen) {
  for (const { id, kind = 'required', name } of tests) {
    if (!(id in results)) continue
    const result = names.get(determineTestResult(suites, id, results, !only))
    found[id] = { kind, result, name, why: results[id] === true ? '' : results[id][1] }
  }
}
// Connections that caches keep open would keep this process alive.
process.stdout.write(`${JSON.stringify(found)}\n`, () => process.exit())
