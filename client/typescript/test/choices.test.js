// An owner's security choices, against a real node whose replies are changed on their way, and the Go command line.
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { POLICY, parseRecord } from 'sealmq/envelope'
import { Connection } from '../dist/client/conn/connection.js'
import { SealMQError } from '../dist/client/error.js'
import { KEYS, OPTION } from '../dist/wire/index.js'
import { Cluster, take } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
const DAY = 86_400_000
const { request } = Connection.prototype
const emptyHost = () => cluster.client(cluster.host('bob', crypto.randomUUID()))

/** Records requests and replies by their type, and passes each reply through `lies`. */
function intercept(t) {
  const node = { lies: {}, asked: {}, replied: {} }
  t.mock.method(Connection.prototype, 'request', async function (type, fields, ...rest) {
    node.asked[type] = fields
    const reply = await request.call(this, type, fields, ...rest)
    node.replied[type] = reply
    return node.lies[type]?.(reply) ?? reply
  })
  return node
}

const optionOf = (reply, name) => reply.options.find(({ tag }) => tag === OPTION.resolve_reply[name])
const showing = (shown) => (reply) => {
  const others = reply.options.filter(({ tag }) => !shown.some((o) => o.tag === tag))
  return { ...reply, options: [...others, ...shown] }
}

test('only a host with the keyring ends keys=local', async (t) => {
  await bob.ensureMailbox('cards.js', { settings: { keys: 'local' } })
  await cluster.go('--as bob mailbox create cards.go --set keys=local')
  const node = intercept(t)
  for (const box of ['cards.js', 'cards.go']) {
    for (const body of 'abc') await ann.send(box, body)
    node.asked = {}
    node.lies.resolve = showing([{ tag: OPTION.resolve_reply.keys, value: Buffer.of(KEYS.cluster) }])
    await bob.ensureMailbox(box)
    assert.equal(node.asked.keyring_put, undefined)
    node.lies = {}

    const keyless = await emptyHost()
    await keyless.setMailbox(box, { keys: 'cluster' })
    assert.match(keyless.troubles[0].hint, /set keys=cluster there too/)
    const owner = await cluster.client('bob')
    assert.deepEqual(await take(owner, box), ['a'])
    assert.match(owner.troubles[0].message, /keeps the mailbox's keys local/)
    assert.equal((await cluster.go(`--as bob recv ${box}`)).trim(), 'b')
    assert.equal((await (await emptyHost()).receive(box, { wait: 0 })).length, 0)
    await owner.setMailbox(box, { keys: 'cluster' })
    assert.deepEqual(await take(await emptyHost(), box), ['c'])
  }
})

test('an older extension or TTL is not signed again', async (t) => {
  const node = intercept(t)
  const settings = { ttl: 400 * DAY, keysLast: 'ttl' }
  await bob.ensureMailbox('long', { settings })
  const { resolve, keyring_get } = node.replied
  await cluster.go('--as bob mailbox set long ttl=60d')
  node.lies.resolve = showing([optionOf(resolve, 'life')])
  await (await emptyHost()).ensureMailbox('long')
  assert.equal(node.asked.mailbox_set, undefined)

  await bob.setMailbox('long', { keysLast: '30d' })
  node.asked = {}
  node.lies.resolve = showing([optionOf(resolve, 'extension')])
  await (await emptyHost()).ensureMailbox('long')
  node.lies.keyring_get = (reply) => ({ ...reply, keyring: keyring_get.keyring })
  await (await cluster.client('bob')).ensureMailbox('long')
  assert.equal(node.asked.mailbox_set, undefined)

  node.lies = {}
  await (await emptyHost()).setMailbox('long', settings)
  await bob.setMailbox('long', { ttl: 90 * DAY })
  assert.ok(node.asked.mailbox_set.options.some(({ tag }) => tag === OPTION.mailbox_set.extension))
})

test('a hidden key record does not remove the policy', async (t) => {
  await bob.ensureMailbox('signed', { signed: true })
  const node = intercept(t)
  node.lies.resolve = (reply) => (node.asked.key_record_publish ? reply : { ...reply, record_version: 0n })
  await (await emptyHost()).ensureMailbox('signed')
  assert.ok(parseRecord(node.asked.key_record_publish.record, 'signed').policy & POLICY.signed)
})

test('a mailbox keeps its choices unless this host has deleted it', async (t) => {
  const node = intercept(t)
  async function ensure() {
    node.asked = {}
    await bob.ensureMailbox('again')
    const signed = parseRecord(node.replied.resolve.record, 'again').policy & POLICY.signed
    const uploaded = node.asked.keyring_put ?? node.asked.mailbox_ensure?.items[0].keyring.length
    return { signed: Boolean(signed), local: !uploaded }
  }
  await cluster.go('--as bob mailbox create again --signed --set keys=local')
  await ann.deleteMailbox('again')
  assert.deepEqual(await ensure(), { signed: true, local: true })
  await ann.deleteMailbox('again')
  await cluster.go(`--as ${cluster.host('bob', 'other')} mailbox create again --no-keys --set keys=cluster`)
  assert.deepEqual(await ensure(), { signed: true, local: true })
  await bob.deleteMailbox('again')
  assert.deepEqual(await ensure(), { signed: false, local: false })
})

test('an older consent has no receipt signed', async (t) => {
  await ann.ensureMailbox('proofs', { settings: { opens: ['receipts'] } })
  const node = intercept(t)
  await bob.ensureMailbox('desk', { settings: { receipts: 'signed' } })
  node.lies.resolve = showing([optionOf(node.replied.resolve, 'consent')])
  const other = await emptyHost()
  for (const [receipts, host] of Object.entries({ unsigned: bob, signed: other })) {
    await host.setMailbox('desk', { receipts })
    await ann.send('desk', 'x', { receiptTo: 'proofs' })
    await take(bob, 'desk')
    assert.equal('receipt_resolve' in node.asked, receipts === 'signed')
  }
})

test('a refused keyring hides no withdrawal of receipts', async (t) => {
  await ann.ensureMailbox('proofs', { settings: { opens: ['receipts'] } })
  const node = intercept(t)
  await bob.ensureMailbox('counter', { settings: { receipts: 'signed' } })
  node.lies.resolve = showing([optionOf(node.replied.resolve, 'consent')])
  await bob.setMailbox('counter', { receipts: 'unsigned' })
  await ann.send('counter', 'x', { receiptTo: 'proofs' })
  node.lies.keyring_get = () => Promise.reject(new SealMQError('permission_denied', 'refused'))
  assert.deepEqual(await take(await cluster.client('bob'), 'counter'), ['x'])
  assert.equal('receipt_resolve' in node.asked, false)
})

const keysLastOf = async (name) => (await bob.showMailbox(name)).settings.keysLast

test('a new mailbox stays open for a year, unless its owner has declined that', async () => {
  const owner = await emptyHost()
  await owner.ensureMailbox('new.usual')
  await owner.ensureMailbox('new.local', { settings: { keys: 'local' } })
  await owner.ensureMailbox('new.short', { settings: { keysLast: '30d' } })
  await owner.ensureMailbox('new.short')
  assert.deepEqual(await Promise.all(['new.usual', 'new.local', 'new.short'].map(keysLastOf)), ['1y', '30d', '30d'])
  for (const [host, name, want] of [
    [bob, 'new.usual', '1y'],
    [bob, 'new.short', '30d'],
    [owner, 'new.short', '1y'],
  ]) {
    await host.deleteMailbox(name)
    await owner.ensureMailbox(name)
    assert.equal(await keysLastOf(name), want)
  }
})

test('every visit of the owner renews the year', async (t) => {
  const visits = {
    send: (c, name) => c.send(name, 'x'),
    expired: (c, name) => c.send(name, 'x'),
    reply: (c, replyTo) => Promise.all([c.send('ann', 'x'), c.send('ann', 'x', { replyTo })]),
    receipt: (c, receiptTo) => c.send('ann', 'x', { receiptTo }),
    ensure: (c, name) => c.ensureMailbox(name),
    set: (c, name) => c.setMailbox(name, { failures: 3 }),
    pattern: (c) => c.renewKeys('visit.*'),
  }
  const node = intercept(t)
  await ann.ensureMailbox('ann')
  const [creator, visitor] = [await emptyHost(), await emptyHost()]
  for (const [kind, visit] of Object.entries(visits)) {
    const name = `visit.${kind}`
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() - (kind === 'expired' ? 370 : 8) * DAY })
    await creator.ensureMailbox(name, { settings: { opens: ['receipts'] } })
    t.mock.timers.reset()
    await visit(visitor, name)
    await ann.send(name, 'x')
    const until = optionOf(node.replied.resolve, 'extension').value.readUInt32BE(1) * 60_000
    assert.equal(Math.round((until - Date.now()) / DAY), 365, kind)
  }
})

test('a host that is ten minutes behind receives by a fresh key record', async (t) => {
  await bob.ensureMailbox('fresh')
  await ann.send('fresh', 'job')
  const late = await emptyHost()
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() - 600_000 })
  assert.deepEqual(await take(late, 'fresh'), ['job'])
  await assert.rejects(late.send('fresh', 'x'), { code: 'clock_skew' })
})
