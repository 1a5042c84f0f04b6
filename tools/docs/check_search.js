// Runs the search of the site in a directory, with the index that a browser loads from a file. It fails unless each
// query has the expected page as its first result.
const { readdirSync, readFileSync } = require('node:fs')
const { join } = require('node:path')
const { createContext, runInContext } = require('node:vm')

const FIRST_RESULTS = {
  retry: 'guides/retries.html',
  'dead letter': 'guides/retries.html',
  backup: 'operating/backups.html',
  restore: 'operating/disaster-recovery.html',
  'add a node': 'operating/nodes.html',
  upgrade: 'operating/nodes.html',
  install: 'operating/install.html',
  kubernetes: 'operating/kubernetes.html',
  monitoring: 'operating/monitoring.html',
  certificate: 'operating/keys.html',
  permissions: 'operating/access-control.html',
  delay: 'guides/sending.html',
  priority: 'guides/sending.html',
  ordering: 'guides/ordering.html',
  topic: 'guides/topics.html',
  worker: 'guides/workers.html',
  outbox: 'guides/outbox.html',
  webhook: 'guides/webhooks.html',
  python: 'start/python.html',
  key_changed: 'reference/errors.html',
}

// The types of the messages that the theme sends to its search worker.
const SETUP = 0
const QUERY = 2

/** Starts the theme's search worker, and returns a function that resolves to the page of a query's first result. */
async function startSearch(site) {
  let handleMessage, answer
  const scope = createContext({
    console,
    importScripts: () => {}, // Only other languages than English need further scripts.
    addEventListener: (_, listener) => (handleMessage = listener),
    postMessage: (message) => answer(message.data),
  })
  const ask = (type, data) =>
    new Promise((resolve) => {
      answer = resolve
      handleMessage({ data: { type, data } })
    })
  const workers = join(site, 'assets/javascripts/workers')
  const worker = readdirSync(workers).find((name) => name.endsWith('.js'))
  runInContext('self = globalThis', scope)
  runInContext(readFileSync(join(site, 'search/search_index.js'), 'utf8'), scope)
  runInContext(readFileSync(join(workers, worker), 'utf8'), scope)
  await ask(SETUP, { ...scope.__index, options: { suggest: false } })
  return async (query) => (await ask(QUERY, query)).items[0]?.[0].location.split('#')[0]
}

async function main(site) {
  const findFirst = await startSearch(site)
  let misses = 0
  for (const [query, expected] of Object.entries(FIRST_RESULTS)) {
    const found = await findFirst(query)
    if (found !== expected) {
      console.error(`the search for "${query}" finds ${found} first, instead of ${expected}`)
      misses++
    }
  }
  process.exitCode = misses ? 1 : 0
}

process.exitCode = 1 // It stays so if the worker never answers.
main(process.argv[2])
