// Inbox keys, steps, and what a restore does to them.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { restoreOf } from '../dist/client/restore.js'
import { BodyDigest } from '../dist/envelope/digest.js'
import { Identity } from '../dist/envelope/identity.js'
import * as steps from '../dist/envelope/step.js'
import { hex, unhex, Writer } from '../dist/internal/bytes.js'
import { Cluster, counts, next, source, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]

let made = 0
/** Creates a mailbox of bob's. */
async function makeMailbox(settings) {
  const name = `box${made++}`
  await bob.ensureMailbox(name, { settings })
  return name
}

/** Returns a message from ann that bob has received. */
async function deliver(options) {
  const box = await makeMailbox()
  await ann.send(box, 'order', options)
  return next(bob, box)
}

async function redeliver(message) {
  await message.retry()
  return next(bob, message.mailbox)
}

test('the vectors of inbox keys and steps', () => {
  const vectors = JSON.parse(readFileSync(source('envelope/testdata/steps.json'), 'utf8'))
  assert.ok(vectors.length)
  for (const v of vectors) {
    const content = { body: unhex(v.body), inboxToken: v.token ? unhex(v.token) : undefined, largeBytes: v.large_bytes }
    const inboxKey = steps.inboxKeyOf(v.mailbox, v.sender, v.id, content.inboxToken)
    const origin = { incarnation: BigInt(v.incarnation), source: steps.stepSourceOf(inboxKey, content) }
    const token = steps.stepTokenOf(origin.source, v.step)
    assert.deepEqual(
      [inboxKey, hex(origin.source), steps.formatStepOrigin(origin), hex(token), steps.idempotencyKeyOf(token)],
      [v.inbox_key, v.source, v.origin, v.step_token, v.idempotency_key],
      v.name,
    )
    assert.deepEqual(steps.parseStepOrigin(v.origin), origin)
  }
})

test('a step is stored once for all deliveries, and its first body wins', async () => {
  const [first, out] = [await deliver(), await makeMailbox()]
  assert.equal(first.inboxKey, `${first.mailbox} ann ${first.id}`)
  const sent = await bob.send(out, 'at 1', { step: [first, 'bill'] })
  assert.deepEqual([sent.duplicate, sent.differs], [false, undefined])
  const second = await redeliver(first)
  const same = await bob.send(out, 'at 1', { step: [second, 'bill'] })
  assert.deepEqual([same.id, same.duplicate, same.differs], [sent.id, true, undefined])

  // A message behind the step in its ordering key is not held up by the conflict.
  const third = await redeliver(second)
  const sender = bob.sender(out)
  await sender.write('at 3', { step: [third, 'bill'], orderKey: 'k' })
  await sender.write('mail', { step: [third, 'mail'], orderKey: 'k' })
  await sender.flush()
  const other = await bob.send(out, 'at 4', { step: [third.stepOrigin, 'bill'] })
  assert.deepEqual([other.id, other.duplicate, other.differs], [sent.id, true, true])

  const peeked = []
  for await (const { message } of bob.peek(out)) peeked.push(message)
  assert.deepEqual(await take(bob, out, 2), ['at 1', 'mail'])
  assert.deepEqual(await counts(bob, out), {})
  for (const { inboxKey } of peeked) assert.match(inboxKey, new RegExp(`^${out} bob t-[0-9a-f]{32}$`))
  assert.notEqual(peeked[0].inboxKey, peeked[1].inboxKey)
  await assert.rejects(bob.send(out, 'x', { step: [peeked[0], 'bill'] }), { code: 'bad_request', message: /lease/ })
})

test('a delivery cannot send two bodies as one step', async () => {
  const [first, out, elsewhere] = [await deliver(), await makeMailbox(), await makeMailbox()]
  const reuse = { code: 'id_conflict', outcome: 'definite', hint: /own step name/ }
  const sendItem = (input, body, box = out) => bob.send(box, body, { step: [input, 'item'] })
  await Promise.all([sendItem(first, 'a'), assert.rejects(sendItem(first, 'b'), reuse)])
  await assert.rejects(sendItem(first, 'c'), reuse)
  assert.equal((await sendItem(first, 'a')).duplicate, true)
  assert.equal((await sendItem(first, 'b', elsewhere)).duplicate, false)
  const second = await redeliver(first)
  assert.equal((await sendItem(second, 'b')).differs, true)
  await assert.rejects(sendItem(second, 'a'), reuse)
})

test('the vectors of inbox tags, in pieces of any size', () => {
  const vectors = JSON.parse(readFileSync(source('envelope/testdata/inbox_tags.json'), 'utf8'))
  const sender = new Identity('shop', Buffer.alloc(32, 1))
  assert.ok(vectors.length)
  for (const { bytes, tag } of vectors) {
    const body = Buffer.alloc(bytes, Uint8Array.from(Array(251).keys()))
    for (const size of [1000, 2 ** 20 - 128, 2 ** 21]) {
      const digest = new BodyDigest()
      for (let at = 0; at < bytes; at += size) digest.add(body.subarray(at, at + size))
      assert.equal(hex(sender.inboxTag(Buffer.alloc(16, 2), Buffer.alloc(16, 3), digest)), tag)
    }
  }
})

test('Go and Node.js seal the same inbox tag, in every form of a message', async () => {
  const boxes = [await makeMailbox({ opens: ['shared', 'compressed', 'large'] }), await makeMailbox()]
  const identity = Identity.parse(readFileSync(cluster.path('c/id/ann/identity.key')))
  const expectTag = async (mailbox, body) => {
    const message = await next(bob, mailbox, { large: true })
    const digest = new BodyDigest()
    digest.add(body)
    const { id } = await bob.showMailbox(mailbox)
    assert.equal(message.inboxTag, hex(identity.inboxTag(unhex(id), unhex(message.id), digest)))
  }
  const [small, large] = [Buffer.alloc(5000, 'a'), Buffer.alloc(2 ** 20 + 1, 'b')]
  for (const body of [small, large]) {
    await ann.sendStream(boxes[0], body, { key: `node ${body.length}`, compress: true })
    await expectTag(boxes[0], body)
    writeFileSync(cluster.path('body'), body)
    await cluster.go(`--as ann send ${boxes[0]} --file body --dedup-key go-${body.length}`)
    await expectTag(boxes[0], body)
  }
  const copies = await ann.fanout(boxes, small, { key: 'fan' })
  assert.deepEqual([copies[0].shared, copies[1].shared], [true, false])
  for (const box of boxes) await expectTag(box, small)
  const input = await deliver()
  await bob.send(boxes[1], 'out', { step: [input, 'bill'] })
  assert.deepEqual([input.inboxTag, (await next(bob, boxes[1])).inboxTag], [undefined, undefined])
})

test('replies, fan-outs, topics and small streams can be steps', async () => {
  await ann.ensureMailbox('ann.replies')
  const boxes = ['news.a', 'news.b']
  await bob.ensureMailbox(boxes[0], { settings: { opens: ['shared', 'compressed'] } })
  await bob.ensureMailbox(boxes[1])
  const sendAll = async (input, text) => {
    const body = text.repeat(100)
    const copies = await bob.fanout(boxes, body, { step: [input, 'fan'], compress: true })
    assert.deepEqual(
      copies.map((copy) => copy.shared),
      [true, false],
    )
    const { recipients } = await bob.publish('news.*', body, { step: [input, 'topic'] })
    const reply = await input.reply(body, { step: [input, 'reply'] })
    const stream = await bob.sendStream(boxes[0], Buffer.from(body), { step: [input, 'stream'] })
    return [...[...copies, ...recipients].map((copy) => copy.sent), reply, stream].map((sent) => sent.differs ?? false)
  }
  const first = await deliver({ replyTo: 'ann.replies' })
  assert.deepEqual(await sendAll(first, 'one'), Array(6).fill(false))
  assert.deepEqual(await sendAll(await redeliver(first), 'two'), Array(6).fill(true))
  const [shared, copy] = [await next(bob, boxes[0]), await next(bob, boxes[1])]
  assert.match(shared.inboxKey, / t-/)
  assert.equal(shared.inboxKey.replace(boxes[0], boxes[1]), copy.inboxKey)
})

test('invalid steps are refused, and nothing is stored', async () => {
  const [input, out] = [await deliver(), await makeMailbox({ opens: ['large'] })]
  const step = [input, 'bill']
  const invalid = [null, 'bill', [input], [input, ''], [input, 'é'.repeat(128)], [input, 1], [{}, 'a'], [null, 'a']]
  invalid.push(['', 'a'], [`${input.stepOrigin}A`, 'a'], [`${input.stepOrigin.slice(0, -1)}B`, 'a'])
  for (const bad of invalid) await assert.rejects(bob.send(out, 'x', { step: bad }), { code: 'bad_request' })
  await assert.rejects(bob.send(out, 'x', { step, key: 'k' }), { code: 'bad_request' })
  await assert.rejects(bob.request(out, 'x', { step, replyTo: input.mailbox }), { code: 'bad_request' })
  await assert.rejects(bob.sendStream(out, Buffer.alloc(2 << 20), { step }), { code: 'bad_request' })
  assert.equal((await bob.showMailbox(out)).bytes, 0n)
})

test('a recovery point is read from an option that is long enough', () => {
  const incarnation = 1_700_000_000_000_000_005n
  const value = new Writer().u64(1n).u64(1_699_999_000_000n).u8(1).done()
  const read = (value) => ({ ...restoreOf({ incarnation, options: [{ tag: 8, value }] }) })
  const unknown = { incarnation, at: new Date(1_700_000_000_000) }
  const known = { ...unknown, recoveryPoint: new Date(1_699_999_000_000), exact: true, from: 1n }
  assert.deepEqual(read(value), known)
  assert.deepEqual(read(Buffer.concat([value, value])), known)
  assert.deepEqual(read(value.subarray(1)), unknown)
  assert.equal(restoreOf({ incarnation: 1n, options: [] }), undefined)
})

test('a handler that is held across a restore neither sends nor acknowledges', async (t) => {
  const cluster = await Cluster.start()
  t.after(() => cluster.end())
  const bob = await cluster.client('bob')
  for (const box of ['in', 'out']) await bob.ensureMailbox(box)
  for (const body of ['sends', 'returns']) await bob.send('in', body)
  assert.equal(bob.lastRestore, undefined)

  const started = Date.now() - 1000
  const gate = new AbortController()
  const opened = once(gate.signal, 'abort')
  let [begun, backedUp] = [0, undefined]
  const refusals = []
  const handle = async (message) => {
    const name = message.text()
    const send = (step) => bob.send('out', `${name} ${step}`, { step: [message, step], orderKey: name })
    const isHeld = !bob.lastRestore
    backedUp ??= cluster.backUp()
    await backedUp // The backup has both messages, and none of their steps.
    await send('first')
    begun++
    await opened
    if (isHeld && name === 'returns') return
    await send('second').catch((e) => refusals.push(e.code))
  }
  const working = bob.work('in', handle, { concurrency: 4, credit: 4 })
  await until(() => begun === 2)
  const restored = once(bob, 'restore')
  await cluster.restore()
  const [restore] = await restored
  assert.deepEqual(restore, bob.lastRestore)
  assert.deepEqual([restore.from, restore.exact], [1n, true])
  assert.ok(started < restore.recoveryPoint && restore.recoveryPoint < Date.now())
  assert.deepEqual((await cluster.client('bob')).lastRestore, restore)

  await until(() => begun === 4)
  gate.abort()
  const arrived = []
  while (arrived.length < 4) arrived.push(...(await take(bob, 'out')))
  for (const name of ['sends', 'returns'])
    assert.deepEqual(
      arrived.filter((text) => text.startsWith(name)),
      [`${name} first`, `${name} second`],
    )
  assert.deepEqual(refusals, ['lease_lost'])
  await until(async () => !Object.keys(await counts(bob, 'in')).length)
  await bob.close()
  await working
})
