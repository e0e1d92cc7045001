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

// The suite numbers its requests in fields of its own. ood takes unknown fields for credentials,
// so they travel in Referer, and origin.cjs restores them.
const BOOKKEEPING = ['test-name', 'test-id', 'req-num']
const { fetch } = globalThis
globalThis.fetch = (url, init = {}) => {
  const headers = new Headers(init.headers)
  const moved = [...headers].filter(([name]) => BOOKKEEPING.includes(name))
  if (moved.length === 0) return fetch(url, init)
  for (const name of BOOKKEEPING) headers.delete(name)
  headers.set('referer', `http://suite.invalid/?${new URLSearchParams(moved)}`)
  return fetch(url, { ...init, headers })
}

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
