// The cluster for users' tests.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { connect as dial } from 'node:net'
import { test } from 'node:test'
import { startCluster } from 'sealmq/testing'
import { program, run, scratch, source, until } from './cluster.js'

const portOf = (context) => Number(/127\.0\.0\.1:(\d+)/.exec(context)[1])
async function listens(port) {
  const socket = dial(port, '127.0.0.1')
  return once(socket, 'connect').then(
    () => Boolean(socket.destroy()),
    () => false,
  )
}

test('the example of the README passes, and leaves nothing behind', async () => {
  const [, example] = /```js\n(import [^`]*'sealmq\/testing'[^`]*)```/.exec(
    readFileSync(source('client/typescript/README.md'), 'utf8'),
  )
  const [HOME, TMPDIR] = [scratch(), scratch()]
  const env = { PATH: process.env.PATH, HOME, TMPDIR, SEALMQ_PROGRAM: program }
  const cwd = source('client/typescript')
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', example], { cwd, env })
  assert.match(stdout, /pass 1\n/)
  assert.deepEqual([readdirSync(HOME), readdirSync(TMPDIR)], [[], []])
})

test('grants, commands, and the end with a test', async (t) => {
  let [cluster, context, port, shop] = []
  await t.test('a test', async (test) => {
    cluster = await startCluster({ test, program, noGrants: true })
    shop = await cluster.client('shop')
    context = await cluster.contextOf('shop')
    port = portOf(readFileSync(context, 'utf8'))
    await assert.rejects(shop.ensureMailbox('orders'), { code: 'permission_denied' })
    await cluster.grant('shop', 'manage', 'orders')
    await shop.ensureMailbox('orders')
    await cluster.grant('late', 'manage,send', '>') // It overlaps, and the identity does not exist yet.
    const late = await cluster.client('late')
    await late.ensureMailbox('late')
    await cluster.grant('shop', 'send', 'late')
    await shop.send('late', 'x')
    assert.match(await cluster.run('--as', 'shop', 'mailbox', 'ls'), /orders/)
    await assert.rejects(cluster.run('nonsense'), { code: 'config', message: /nonsense/ })
    await assert.rejects(cluster.client('../x'), { code: 'bad_request' })
    assert.equal(await listens(port), true)
  })
  assert.deepEqual([existsSync(context), await listens(port)], [false, false])
  await assert.rejects(shop.send('orders', 'x'), { code: 'closed' })
  await assert.rejects(cluster.client('shop'), { code: 'closed' })
})

test('a cluster that nobody closes ends with the process', async () => {
  const script = `
    const cluster = await (await import('sealmq/testing')).startCluster()
    console.log((await import('node:fs')).readFileSync(await cluster.contextOf('you'), 'utf8'))`
  const env = { TMPDIR: scratch(), SEALMQ_PROGRAM: program }
  const cwd = source('client/typescript')
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', script], { cwd, env })
  assert.deepEqual(readdirSync(env.TMPDIR), [])
  await until(async () => !(await listens(portOf(stdout))))
})

test('a program that is missing or fails', async () => {
  await assert.rejects(startCluster({ program: `${scratch()}/none` }), { code: 'config', hint: /SEALMQ_PROGRAM/ })
  await assert.rejects(startCluster({ program: process.execPath }), { code: 'config', message: /has ended: .+/s })
  for (const options of [{ nodes: 0 }, { test: {} }, { program: 1 }, { node: 1 }])
    await assert.rejects(startCluster(options), { code: 'bad_request' })
})
