// Clients without files, without the program flock, and without a cluster at their start.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { connect } from 'sealmq'
import { Identity } from 'sealmq/envelope'
import { DirectoryStorage } from '../dist/client/files/directory.js'
import { tryLock } from '../dist/client/files/lock.js'
import { memoryStorage } from '../dist/client/storage.js'
import { Cluster, counts, next, range, run, scratch, source, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
await bob.ensureMailbox('bob')
const keyOf = async (name) => (await cluster.go(`--as ${name} id show --key`)).trim()
const newKey = () => new Identity('any').publicKey.toString('hex')
const names = async (client) => (await client.pins.list()).map((pin) => pin.name)

/** Returns the options that connect as an identity without reading a file. */
async function given(name) {
  await cluster.identity(name)
  const file = (path) => readFileSync(cluster.path(`c/${path}`))
  const context = `${file('context.toml')}`
  return {
    cluster: {
      id: /[0-9a-f]{32}/.exec(context)[0],
      ca: `${file(/ca = "(.*)"/.exec(context)[1])}`,
      nodes: { n1: /127\.0\.0\.1:\d+/.exec(context)[0] },
    },
    credentials: {
      identity: file(`id/${name}/identity.key`),
      certificate: `${file(`id/${name}/client.crt`)}`,
      key: file(`id/${name}/client.key`),
    },
  }
}

async function start(t, options) {
  const client = Object.assign(await connect(options), { troubles: [] })
  for (const event of ['warning', 'refused']) client.on(event, (e) => client.troubles.push(e))
  t.after(() => client.close())
  return client
}

test('a client without any file sends and receives', async (t) => {
  const options = await given('cat')
  const files = readdirSync(cluster.path('c/id/cat'))
  const first = await start(t, options)
  await first.ensureMailbox('cat')
  await first.send('bob', 'no files')
  assert.deepEqual(await take(bob, 'bob'), ['no files'])
  await ann.send('cat', 'after a restart')
  const { id, ca, nodes } = options.cluster
  const second = await start(t, { ...options, cluster: { id, ca, address: nodes.n1 } })
  assert.deepEqual(await take(second, 'cat'), ['after a restart'])
  assert.deepEqual(first.troubles, [])
  const local = first.ensureMailbox('cat.local', { settings: { keys: 'local' } })
  await assert.rejects(local, { code: 'config', hint: /option storage/ })
  await first.ensureMailbox('cat.local')
  assert.deepEqual(readdirSync(cluster.path('c/id/cat')), files)
})

test('a certificate from a function is replaced while the client runs', async (t) => {
  const relay = await cluster.relay(t)
  let { credentials } = await given('dan')
  const rotating = { ...credentials, certificate: () => credentials.certificate, key: () => credentials.key }
  const client = await start(t, { context: relay.context, credentials: rotating })
  await assert.rejects(client.showMailbox('bob'), { code: 'permission_denied' })
  credentials = (await given('bob')).credentials
  relay.cut()
  assert.deepEqual([(await client.showMailbox('bob')).owner, client.principal], ['bob', 'bob'])
})

test('wrong options are refused, and no error shows a secret', async () => {
  const { cluster: where, credentials } = await given('cat')
  const secret = `${credentials.key}`.split('\n')[1]
  for (const [options, code, text] of [
    [{ credentials: undefined }, 'bad_request', /requires the option credentials/],
    [{ context: cluster.context }, 'bad_request', /either/],
    [{ as: 'cat' }, 'bad_request', /either/],
    [{ lazy: 'yes' }, 'bad_request', /lazy/],
    [{ storage: {} }, 'bad_request', /load and save/],
    [{ storage: { load: () => 'text', save() {} } }, 'config', /load must return/],
    [
      { storage: { load: () => ({ value: new DataView(new ArrayBuffer(9)), version: '1' }), save() {} } },
      'config',
      /load must/,
    ],
    [{ storage: { load: () => assert.fail('down'), save() {} } }, 'config', /the storage failed: down/],
    [{ cluster: { ...where, id: 'prod' } }, 'bad_request', /cluster\.id/],
    [{ cluster: { ...where, nodes: [where.nodes.n1] } }, 'bad_request', /cluster\.nodes/],
    [{ cluster: { ...where, nodes: { n1: 'host' } } }, 'bad_request', /host:port/],
    [{ cluster: { ...where, ca: '/etc/ca.crt' } }, 'config', /cluster\.ca contains no PEM/],
    [{ credentials: { ...credentials, identity: 'text' } }, 'bad_request', /base64/],
    [{ credentials: { ...credentials, identity: credentials.key } }, 'config', /credentials\.identity/],
    [{ credentials: { ...credentials, certificate: credentials.key } }, 'config', /credentials\.certificate/],
    [{ credentials: { ...credentials, key: async () => credentials.key } }, 'config', /without a promise/],
    [{ credentials: { ...credentials, key: (await given('bob')).credentials.key } }, 'config', /cannot be used/],
    [{ credentials: { ...credentials, former: Buffer.of(1) } }, 'bad_seal', /credentials\.former/],
  ]) {
    const e = await connect({ cluster: where, credentials, ...options }).catch((e) => e)
    assert.deepEqual([e.code, text.test(e.message), e.message.includes(secret)], [code, true, false], e.message)
  }
})

test('Go and Node.js share keys, pins and tracked messages in a storage', async (t) => {
  const dir = scratch()
  const options = { ...(await given('eva')), storage: new DirectoryStorage(dir) }
  const client = await start(t, options)
  await client.ensureMailbox('eva', { settings: { keys: 'local' } })
  await client.pins.add('zed', newKey())
  await client.pins.block('zed')
  await client.receiptTracker(options.storage).expect('bob', 'from-node')
  await client.send('bob', 'from Node.js')
  await client.close()
  await ann.send('eva', 'for Go')

  const { stdout } = await run(source('bin/test/replica'), [cluster.context, 'eva', dir, 'eva', 'bob'])
  const lines = stdout.trim().split('\n')
  assert.deepEqual(lines.slice(0, -1), [
    'pin bob false',
    'pin zed true',
    'unconfirmed bob from-node',
    'received for Go',
  ])
  assert.deepEqual(await take(bob, 'bob', 2), ['from Node.js', 'from Go'])
  const again = await start(t, options)
  assert.deepEqual(await names(again), ['ann', 'bob', 'zed'])
  const [, tracked] = await again.receiptTracker(options.storage).unconfirmed()
  assert.deepEqual([tracked.key, `sent ${tracked.id}`], ['from-go', lines.at(-1)])
  assert.deepEqual([client.troubles, again.troubles], [[], []])

  writeFileSync(join(dir, 'pins'), Buffer.alloc(40, 1))
  await assert.rejects(connect(options), { code: 'bad_seal', hint: /Restore it/ })
})

test('replicas that pin at once lose no pin, and leave one base behind', async (t) => {
  const [inner, saved] = [memoryStorage(() => {}), new Set()]
  const storage = {
    load: (name) => setTimeout(1).then(() => inner.load(name)),
    save: (name, ...rest) => setTimeout(1).then(() => saved.add(name) && inner.save(name, ...rest)),
  }
  const options = { ...(await given('fay')), storage }
  const replicas = [await start(t, options), await start(t, options)]
  await Promise.all(range(20).map((i) => replicas[i % 2].pins.add(`s${i}`, newKey())))
  assert.equal((await names(await start(t, options))).length, 20)
  const left = await Promise.all([...saved].map((name) => inner.load(name)))
  assert.equal(left.filter(Boolean).length, 2)
})

test('while a storage is down, known partners work and new ones wait', async (t) => {
  let down = false
  const inner = memoryStorage(() => {})
  const failing =
    (method) =>
    (...args) =>
      down ? Promise.reject(new Error('down')) : inner[method](...args)
  const client = await start(t, { ...(await given('gus')), storage: { load: failing('load'), save: failing('save') } })
  await ann.ensureMailbox('ann')
  await client.ensureMailbox('gus')
  await bob.send('gus', 'first')
  await take(client, 'gus')
  down = true
  await until(() => client.pins.list().then(() => client.troubles.length))
  await bob.send('gus', 'second')
  assert.equal((await next(client, 'gus')).trust, 'pinned')
  const e = await client.send('ann', 'x', { timeout: 300 }).catch((e) => e)
  assert.deepEqual([e.retryable, e.outcome, await counts(ann, 'ann')], [true, 'definite', {}])
  const waiting = client.send('ann', 'x')
  down = false
  await waiting
})

test('a storage that hangs holds up neither a start, nor a call with a timeout, nor an ack', async (t) => {
  let hangs = true
  const inner = memoryStorage(() => {})
  const storage = { save: inner.save, load: (name) => (hangs ? new Promise(() => {}) : inner.load(name)) }
  const options = { ...(await given('max')), storage }
  await assert.rejects(connect({ ...options, timeout: 50 }), { code: 'timeout' })
  await assert.rejects(connect({ ...options, signal: AbortSignal.timeout(50) }), { name: 'AbortError' })
  const client = await connect({ ...options, lazy: true })
  t.after(() => client.close({ timeout: 0 }))
  hangs = false
  await client.ensureMailbox('max')
  await ann.send('max', 'from a new sender')
  const message = await next(client, 'max', { lease: 8000 })
  hangs = true
  await message.ack()
  const tracker = client.receiptTracker(storage)
  await assert.rejects(tracker.expect('bob', 'key', { timeout: 1000 }), { code: 'timeout' })
  const listing = assert.rejects(tracker.unconfirmed(), { code: 'closed', retryable: false })
  await client.close({ timeout: 0 })
  await Promise.all([listing, assert.rejects(tracker.unconfirmed(), { code: 'closed' })])
})

for (const place of ['files', 'a storage']) {
  test(`a program manages its pins in ${place}`, async () => {
    const [name, peer] = place === 'files' ? ['hal', 'ida'] : ['jon', 'kim']
    const storage = place === 'files' ? undefined : memoryStorage(() => {})
    const [client, sender] = [await cluster.client(name, { storage, knownOnly: true }), await cluster.client(peer)]
    const replica = await cluster.client(name, { storage })
    await sender.ensureMailbox(peer)
    await client.ensureMailbox(name)
    const refused = (detail) => assert.rejects(client.send(peer, 'x'), { code: 'key_changed', detail })
    await refused(/is not pinned/)
    await client.pins.add(peer, newKey())
    await refused(/has changed/)
    const [{ offered }] = await client.pins.list()
    await assert.rejects(client.pins.add(peer, `${await keyOf(peer)}\n`), { code: 'key_changed', hint: /pins\.accept/ })
    await assert.rejects(client.pins.accept(peer, ''), { code: 'not_found' })
    assert.equal((await client.pins.accept(peer, offered[0])).key, await keyOf(peer))
    await client.send(peer, 'x')

    // A block reaches a running replica, even for a session that it has already accepted.
    await sender.send(name, 'before')
    assert.deepEqual(await take(replica, name), ['before'])
    await client.pins.block(peer)
    await until(async () => {
      await sender.send(name, 'after')
      await replica.receive(name).catch(() => {})
      return replica.troubles.length
    })
    assert.match(replica.troubles[0].detail, /is blocked/)
    await client.pins.remove(peer)
    assert.deepEqual(await names(client), [])
    assert.equal((await client.pins.block('nobody')).key, '')
    await client.pins.remove('nobody')
    await assert.rejects(client.pins.remove('nobody'), { code: 'not_found' })
    for (const args of [[7, newKey()], [peer], [peer, '0'.repeat(64)], [peer, newKey(), { principal: 'a b' }]])
      await assert.rejects(client.pins.add(...args), { code: 'bad_request' })
  })
}

test('without flock, processes still exclude each other', { skip: process.platform !== 'linux' }, async (t) => {
  await cluster.identity('lea')
  const script = `
    import { connect } from 'sealmq'
    const [context, part, key] = process.argv.slice(1)
    const client = await connect({ context, as: 'lea' })
    for (let i = 0; i < 15; i++) await client.pins.add(part + i, key)
    await client.ensureMailbox('lea.' + part, { settings: { keys: 'local' } })
    await client.close()`
  const options = { cwd: source('client/typescript'), env: { PATH: scratch() } }
  const args = (part) => ['--input-type=module', '-e', script, cluster.context, part, newKey()]
  await Promise.all(['a', 'b', 'c'].map((part) => run(process.execPath, args(part), options)))
  assert.equal((await names(await cluster.client('lea'))).length, 45)

  // A claim counts until it is old.
  const [{ PATH }, lock] = [process.env, join(scratch(), 'LOCK')]
  process.env.PATH = scratch()
  t.after(() => Object.assign(process.env, { PATH }))
  mkdirSync(`${lock}.claims`)
  writeFileSync(`${lock}.claims/other`, '')
  await assert.rejects(tryLock(lock, t.signal, assert.fail), /another process holds the lock/)
  utimesSync(`${lock}.claims/other`, 1, 1)
  await tryLock(lock, t.signal, () => assert.equal(readdirSync(`${lock}.claims`).length, 1))
  assert.deepEqual(readdirSync(`${lock}.claims`), [])
})

test('a lazy client starts without a cluster, and its health follows an outage', async (t) => {
  const own = await Cluster.start(1, 2)
  t.after(() => own.end())
  const owner = await own.client('owner')
  await owner.ensureMailbox('jobs.a')
  await own.identity('lazy')
  assert.deepEqual({ ...owner.health(), since: 0 }, { ok: true, since: 0, nodes: ['n1'] })
  const outage = once(owner, 'outage')
  await own.kill('n1')

  const [lazy, worker] = [await own.client('lazy', { lazy: true }), await own.client('owner', { lazy: true })]
  assert.deepEqual([lazy.health().ok, lazy.health().error.code, lazy.principal], [false, 'unreachable', 'lazy'])
  await assert.rejects(lazy.send('jobs.a', 'late', { timeout: 50 }), { code: 'timeout', outcome: 'definite' })
  const handled = []
  const working = worker.work('jobs.*', (m) => handled.push(m.text()))
  const waiting = [...range(3).map((i) => lazy.send('jobs.a', `${i}`)), lazy.ensureMailbox('own')]
  const [error] = await outage
  const down = JSON.parse(JSON.stringify(owner.health()))
  assert.deepEqual([error.code, down.ok, down.error.code, down.nodes], ['unreachable', false, 'unreachable', []])

  await Promise.all([once(owner, 'recovered'), own.startNode('n1'), ...waiting])
  await lazy.sendStream('jobs.a', Buffer.from('3'))
  await until(() => handled.length === 4 && lazy.health().ok)
  assert.deepEqual(handled, ['0', '1', '2', '3'])
  assert.ok(owner.health().since > new Date(down.since))
  await Promise.all([worker.close(), working])
  assert.equal(worker.health().error.code, 'closed')

  // What a retry cannot fix ends a call at once.
  const context = own.otherContext((text) => text.replace(/[0-9a-f]{32}/, '1'.repeat(32)))
  const lost = await own.client('lazy', { lazy: true, context })
  await assert.rejects(lost.send('jobs.a', 'x'), { code: 'unauthenticated' })
  await assert.rejects(lost.work('jobs.*', assert.fail), { code: 'unauthenticated' })
  await until(() => lost.health().error.code === 'unauthenticated')
})

test('a cluster without a majority is an outage, although a node responds', async (t) => {
  const own = await Cluster.start(3)
  t.after(() => own.end())
  const client = await own.client('ann')
  const outage = once(client, 'outage')
  const [kept] = client.health().nodes
  for (const node of own.nodes.keys()) if (node !== kept) await own.kill(node)
  await outage
  assert.deepEqual([client.health().ok, client.health().nodes], [false, [kept]])
})
