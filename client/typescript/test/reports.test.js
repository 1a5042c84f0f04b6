import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { connect, SealMQError } from 'sealmq'
import { Reporter } from '../dist/client/reporter.js'
import { Cluster } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const owner = await cluster.client('shop')
await owner.ensureMailbox('secret-mailbox', { settings: { failures: 1 } })

const printed = []
process.on('warning', (w) => w.name === 'SealMQWarning' && printed.push(`${w.message}\n${w.detail ?? ''}`))
const takePrinted = () => nextTurn().then(() => printed.splice(0))

/** Lets a worker fail three messages, and returns what it has printed. */
async function failThree(options, prepare = () => {}) {
  const worker = await connect(cluster.context, { as: 'shop', ...options })
  prepare(worker)
  for (let i = 0; i < 3; i++) await owner.send('secret-mailbox', '')
  let left = 3
  const stop = new AbortController()
  function failSecretly() {
    if (--left === 0) stop.abort()
    throw new Error('secret text\n    at secret (text.js:1:1)')
  }
  await worker.work('secret-mailbox', failSecretly, { signal: stop.signal })
  await worker.close()
  return takePrinted()
}

test('a worker prints each kind of failure once, with the stack but without names or texts', async () => {
  const [failed, dead, ...more] = await failThree({})
  assert.match(failed, /^a handler threw an error.*\n +at failSecretly /)
  assert.match(dead, /^a message was moved to the dead-letter queue/)
  assert.deepEqual(more, [])
  assert.doesNotMatch(failed + dead, /secret/)
})

test('the option quiet, or a listener, silences it', async () => {
  assert.deepEqual(await failThree({ quiet: true }), [])
  assert.deepEqual(await failThree({}, (worker) => worker.on('failed', () => {}).on('dead', () => {})), [])
})

test('a failure that goes on is printed again after a minute', async (t) => {
  const reporter = new Reporter()
  let now = 0
  t.mock.method(performance, 'now', () => now)
  for (now of [0, 1000, 59_000, 60_000]) reporter.reportEvent('failed', new SealMQError('full', 'secret'), true)
  t.mock.restoreAll()
  const lines = (await takePrinted()).map((text) => text.split('.')[0])
  const what = 'a handler threw an error (full)'
  assert.deepEqual(lines, [what, `${what}, and 2 more since the last report`])
})

test('options beside a path are checked', async () => {
  await assert.rejects(connect(cluster.context, { tracr: {} }), { code: 'bad_request' })
  await assert.rejects(connect(cluster.context, { context: 'other' }), { code: 'bad_request' })
  await assert.rejects(connect({ context: cluster.context }, { quiet: true }), { code: 'bad_request' })
})

test('a worker prints a lasting outage', async () => {
  const worker = await connect(cluster.context, { as: 'shop' })
  const working = worker.work('secret-mailbox', () => {})
  await owner.close()
  await Promise.all([...cluster.nodes.keys()].map((node) => cluster.kill(node)))
  while (!printed.some((text) => text.includes('cannot use the cluster'))) await once(process, 'warning')
  await Promise.allSettled([worker.close({ timeout: 1 }), working])
})
