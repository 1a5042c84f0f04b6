// Compressed, shared and large bodies, against one real node and the Go command line.
import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { getEventListeners } from 'node:events'
import { createReadStream, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { after, test } from 'node:test'
import { FanoutError } from 'sealmq'
import { SendSession } from 'sealmq/envelope'
import { Connection } from '../dist/client/conn/connection.js'
import { Routes } from '../dist/client/conn/routes.js'
import { Cluster, counts, next, range, scratch, take, until } from './cluster.js'

const cluster = await Cluster.start(1, 2)
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]

const MIB = 1 << 20
const PIECE = MIB - 128
const text = Buffer.from(range(20_000).join(' '))
const large = randomBytes(2 * MIB + 5)
writeFileSync(cluster.path('text'), text)
writeFileSync(cluster.path('large'), large)

let boxes = 0
async function mailbox(opens, more = '') {
  const name = `box${++boxes}`
  await cluster.go(`--as bob mailbox create ${name} --set opens=${opens}${more}`)
  return name
}
const bytesIn = async (box) => Number((await bob.showMailbox(box)).bytes)
const same = (a, b) => assert.ok(a.equals(b), `${a.length} bytes differ from the expected ${b.length}`)

/** The body of the next message, as Go opens it. */
async function goTakes(box) {
  const dir = scratch()
  await cluster.go(`--as bob recv ${box} --out ${dir}`)
  return readFileSync(`${dir}/${readdirSync(dir)[0]}`)
}

/** Lets `change` see or replace the reply to each request with a name. */
function onReply(t, name, change) {
  const { request } = Connection.prototype
  return t.mock.method(Connection.prototype, 'request', async function (asked, fields) {
    const reply = await request.call(this, asked, fields)
    return (asked === name && (await change(reply, fields, (other) => request.call(this, name, other)))) || reply
  })
}

/** Makes senders seal something else than they mean to. */
function sealInstead(t, change) {
  const { seal } = SendSession.prototype
  return t.mock.method(SendSession.prototype, 'seal', function (header, content) {
    return seal.call(this, header, change(content))
  })
}

async function* failingAfter(body, n) {
  yield body.subarray(0, n)
  throw new Error('the disk is gone')
}

test('all three forms from Go', async () => {
  const [box, twin] = [await mailbox('all', ' --signed'), await mailbox('shared')]
  await cluster.go(`--as ann send ${box} -f text --compress`)
  assert.ok((await bytesIn(box)) < text.length / 2)
  await cluster.go(`--as ann send ${box},${twin} -f text -H kind=shared`)
  await cluster.go(`--as ann send ${box} -f large --compress -H kind=large`)
  const [packed, shared, pieces] = await bob.receive(box, { max: 3, large: true })
  for (const m of [packed, shared, await next(bob, twin)]) {
    same(m.body, text)
    same(await buffer(m.stream()), text)
  }
  assert.deepEqual([shared.headers.kind, shared.large, shared.size], ['shared', false, text.length])
  assert.deepEqual([pieces.headers.kind, pieces.large, pieces.size], ['large', true, large.length])
  assert.throws(() => pieces.text(), { code: 'too_large', hint: /stream/ })
  assert.equal(JSON.parse(JSON.stringify(pieces)).bytes, large.length)
  same(await buffer(pieces.stream()), large)
  await pieces.ack()
  await assert.rejects(buffer(pieces.stream()), { code: 'lease_lost' })
})

test('compressed bodies to Go, only where the mailbox opens them', async () => {
  for (const [opens, body, most] of [
    ['compressed', text, text.length / 2],
    ['compressed', Buffer.alloc(MIB), MIB / 30],
    ['none', text, Infinity],
  ]) {
    const box = await mailbox(opens)
    await ann.send(box, body, { compress: true, key: 'k' })
    const bytes = await bytesIn(box)
    assert.ok(most < Infinity ? bytes < most : bytes > body.length)
    assert.equal((await ann.send(box, body, { key: 'k' })).duplicate, true)
    same(await goTakes(box), body)
  }
})

test('a compression bomb is a bad seal, as in Go', async (t) => {
  const box = await mailbox('compressed')
  const frame = (...parts) => Buffer.from(`28b52ffd${parts.join('')}`, 'hex')
  const bombs = [
    { body: frame('0058', '02001061'.repeat(9000), '03001061'), compressedFrom: MIB }, // expands to a GiB
    { body: frame('a0ffffff7f', '43010061'), compressedFrom: 40 }, // claims 2 GiB
    { body: frame('0058', '03001061'), compressedFrom: 1 << 17 }, // exceeds the ratio
  ]
  sealInstead(t, (content) => bombs[content.body[0]])
  for (const i of bombs.keys()) {
    await ann.send(box, Buffer.of(i))
    await assert.rejects(bob.receive(box), { code: 'bad_seal', outcome: 'definite', retryable: false })
    await ann.send(box, Buffer.of(i))
    await assert.rejects(cluster.go(`--as bob recv ${box}`), { stderr: /bad_seal/ })
  }
  assert.deepEqual(await counts(bob, box), { dead: 6 })
})

test('a fan-out shares the body where it may, and sends copies elsewhere', async (t) => {
  const names = [
    await mailbox('all', ' --signed'),
    await mailbox('all'),
    await mailbox('shared'),
    await mailbox('none'),
  ]
  let requests = 0
  onReply(t, 'fanout', () => void requests++)
  const options = { key: 'k', compress: true, headers: { a: 'b' } }
  const results = await ann.fanout([...names, names[0]], text, options)
  assert.deepEqual(
    results.map((r) => r.shared),
    [true, true, false, false, true],
  )
  assert.ok(requests > 0)
  for (const box of names.slice(0, 3)) same(await goTakes(box), text)
  assert.deepEqual((await next(bob, names[3])).headers, { a: 'b' })
  assert.ok((await ann.fanout(names, text, options)).every((r) => r.sent.duplicate))

  // With their sessions open, all mailboxes of a group share a request.
  const sharing = names.slice(0, 3)
  const groups = new Set()
  const { groupOf } = Routes.prototype
  t.mock.method(Routes.prototype, 'groupOf', function (slot) {
    groups.add(groupOf.call(this, slot))
    return groupOf.call(this, slot)
  })
  requests = 0
  await ann.fanout(sharing, 'again')
  assert.equal(requests, groups.size)
  for (const box of sharing) assert.deepEqual(await take(bob, box), ['again'])
})

test('a mailbox that is being retried holds up no later fan-out', async (t) => {
  const [box, full] = [await mailbox('shared'), await mailbox('shared', ' --set max-messages=1')]
  await ann.fanout([box, full], 'first')
  const sends = onReply(t, 'send', () => {})
  const retried = ann.send(full, 'second')
  await until(() => sends.mock.calls.filter((call) => call.arguments[0] === 'send').length > 1)
  const timers = t.mock.method(globalThis, 'setTimeout')
  const e = await ann.fanout([box, full], 'x', { failFast: true }).catch((e) => e)
  assert.deepEqual([e.results[0].error, e.results[1].error.code], [undefined, 'full'])
  const gathering = timers.mock.calls.filter(({ arguments: [task] }) => String(task).includes('#flush'))
  assert.equal(gathering[0].arguments[1], 0)
  await take(bob, full)
  await retried
})

test('a fan-out reports each mailbox, and retries only what has failed', async (t) => {
  const [box, full] = [await mailbox('shared'), await mailbox('shared', ' --set max-messages=1')]
  await ann.send(full, 'first')
  const e = await ann.fanout([box, 'nowhere', 'Bad', full], 'x', { failFast: true }).catch((e) => e)
  assert.ok(e instanceof FanoutError)
  assert.deepEqual([e.code, e.outcome], ['not_found', 'unknown'])
  assert.deepEqual(
    e.results.map((r) => r.error?.code),
    [undefined, 'not_found', 'bad_request', 'full'],
  )

  let lost = 0
  onReply(t, 'fanout', () => {
    if (!lost++) throw new FanoutError([{}], Object.assign(e, { retryable: true })) // stored, but unanswered
  })
  const waiting = ann.fanout([box, full], 'y')
  await until(() => lost > 1)
  await take(bob, full)
  await waiting
  assert.deepEqual([await counts(bob, box), await counts(bob, full)], [{ ready: 2 }, { ready: 1 }])
  assert.deepEqual(await ann.fanout([], 'x'), [])
  await assert.rejects(ann.fanout(box, 'x'), { code: 'bad_request' })
  await assert.rejects(ann.fanout(range(1001).map(String), 'x'), { code: 'too_large' })
})

test('streams of every kind to Go', async () => {
  const box = await mailbox('all', ' --signed')
  for (const [source, body, pieces, options] of [
    [createReadStream(cluster.path('large')), large, 3],
    [Readable.toWeb(Readable.from([large.subarray(0, 2 * PIECE)])), large.subarray(0, 2 * PIECE), 2],
    [Buffer.alloc(MIB + 1), Buffer.alloc(MIB + 1), 2, { compress: true }],
    [large.subarray(0, MIB), large.subarray(0, MIB), 0],
    [Readable.from(['sm', 'äll']), Buffer.from('smäll'), 0],
  ]) {
    const sent = await ann.sendStream(box, source, options)
    assert.deepEqual([sent.bytes, sent.pieces, sent.resumed], [body.length, pieces, 0])
    same(await goTakes(box), body)
  }
})

test('an upload with a key is resumed, by Go too', async () => {
  const box = await mailbox('large')
  const interrupted = async (key) => {
    const before = await bytesIn(box)
    const source = new PassThrough()
    const sending = ann.sendStream(box, source, { key })
    source.write(large.subarray(0, 2 * PIECE))
    await until(async () => (await bytesIn(box)) - before > 2 * PIECE)
    source.destroy(new Error('the disk is gone'))
    await assert.rejects(sending, { code: 'bad_request', outcome: 'definite', message: /disk is gone/ })
  }
  await interrupted('go')
  assert.match(await cluster.go(`--as ann send ${box} -f large --dedup-key go`), /resumed +2\.1 MB/)
  const again = await ann.sendStream(box, large, { key: 'go' })
  assert.deepEqual([again.duplicate, again.resumed], [true, large.length])
  same(await goTakes(box), large)

  await interrupted('changed')
  const changed = Buffer.from(large).fill(0, PIECE, PIECE + 32)
  assert.equal((await ann.sendStream(box, changed, { key: 'changed' })).resumed, PIECE)
  await assert.rejects(ann.sendStream(box, large, { key: 'changed' }), { code: 'id_conflict' })
  same(await goTakes(box), changed)
})

test('an upload that fails leaves nothing behind', async () => {
  const [box, small, plain] = [await mailbox('large'), await mailbox('large', ' --set max-bytes=1500000'), 'plain']
  await bob.ensureMailbox(plain)
  await assert.rejects(ann.sendStream(plain, large), { code: 'too_large', hint: /set plain opens=large$/ })
  await assert.rejects(ann.sendStream(small, large), { code: 'too_large', hint: /max-bytes/ })
  await assert.rejects(ann.sendStream(small, Readable.from([large])), { code: 'too_large', outcome: 'definite' })
  await assert.rejects(ann.sendStream(box, large, { owner: 'eve' }), { code: 'key_changed' })
  await assert.rejects(ann.sendStream(box, large, { headers: { 'a b': '' } }), { code: 'bad_request' })
  for (const source of [7, null, Readable.from([{}]), createReadStream(cluster.path('none')), failingAfter(large, 9)])
    await assert.rejects(ann.sendStream(box, source), { code: 'bad_request' })

  const [source, stop] = [new PassThrough(), new AbortController()]
  const sending = ann.sendStream(box, source, { signal: stop.signal })
  source.write(large)
  await until(async () => (await bytesIn(box)) > 2 * PIECE)
  stop.abort()
  await assert.rejects(sending, { name: 'AbortError', outcome: 'definite' })
  assert.deepEqual([source.destroyed, getEventListeners(stop.signal, 'abort')], [true, []])
  assert.deepEqual([await bytesIn(box), await bytesIn(small)], [0, 0])
})

test('a large message waits for a receiver that asks for it', async () => {
  const box = await mailbox('large')
  await ann.sendStream(box, large)
  await assert.rejects(bob.receive(box), { code: 'too_large', hint: /option large/ })
  assert.deepEqual(await counts(bob, box), { delayed: 1 })
})

test('damaged pieces are a bad seal, and nothing of them is handed out', async (t) => {
  const box = await mailbox('large')
  const body = (reply, change) => ({ ...reply, items: [{ ...reply.items[0], body: change(reply.items[0].body) }] })
  let other
  const damages = {
    modified(reply) {
      other = reply
      return body(reply, (b) => Buffer.from(b).fill(0, b.length - 32))
    },
    'from another upload': () => other,
    'out of order': (_, fields, ask) => ask({ ...fields, index: 0 }),
    'without its end': (reply) => body(reply, (b) => b.subarray(0, -1)),
    'without its header': (reply) => body(reply, (b) => b.subarray(0, 20)),
    missing: (reply) => ({ ...reply, items: [] }),
  }
  for (const [name, damage] of Object.entries(damages)) {
    await ann.sendStream(box, large.subarray(0, MIB + 1))
    const mock = onReply(t, 'piece_get', (reply, fields, ask) => fields.index === 1 && damage(reply, fields, ask))
    const m = await next(bob, box, { large: true })
    let read = 0
    const reading = m.stream().forEach((chunk) => {
      read += chunk.length
    })
    await assert.rejects(reading, { code: 'bad_seal', retryable: false }, name)
    assert.ok(read <= PIECE, name)
    await m.ack() // too late
    mock.mock.restore()
  }
  assert.deepEqual(await counts(bob, box), { dead: 6 })
})

test('a large message that lies about its length is a bad seal, as in Go', async (t) => {
  const box = await mailbox('large')
  for (const off of [-1, 1]) {
    const mock = sealInstead(t, (c) => (c.largeBytes ? { ...c, largeBytes: c.largeBytes + off } : c))
    for (const _ of range(2)) await ann.sendStream(box, large.subarray(0, MIB + 2))
    mock.mock.restore()
    await assert.rejects(buffer((await next(bob, box, { large: true })).stream()), { code: 'bad_seal' })
    await assert.rejects(goTakes(box), { stderr: /bad_seal/ })
  }
  await until(async () => (await counts(bob, box)).dead === 4)
})

test('reading keeps the lease, and can be aborted', async (t) => {
  const box = await mailbox('large')
  await ann.sendStream(box, large)
  let extended = 0
  onReply(t, 'extend', () => void extended++)
  const m = await next(bob, box, { large: true, lease: 3000 })
  const stop = new AbortController()
  const chunks = m.stream({ signal: stop.signal })[Symbol.asyncIterator]()
  await chunks.next()
  await until(() => extended)
  stop.abort()
  await assert.rejects(chunks.next(), { name: 'AbortError', code: 'timeout' })
  await assert.rejects(buffer(m.stream({ signal: stop.signal })), { name: 'AbortError' })
  assert.throws(() => m.stream({ signal: 1 }), { code: 'bad_request' })
  await m.ack()
})

test('memory stays flat on both sides', async () => {
  const mebibytes = Number(process.env.TEST_MIB ?? 48)
  const box = await mailbox('large')
  const held = () => {
    for (const _ of range(2)) globalThis.gc()
    return process.memoryUsage().arrayBuffers
  }
  const before = held()
  let [most, steps] = [0, 0]
  const pass = (hash, chunk) => {
    if (++steps % 16 === 0) most = Math.max(most, held() - before)
    hash.update(chunk)
    return chunk
  }
  const [sent, received] = [createHash('sha256'), createHash('sha256')]
  async function* source() {
    const chunk = Buffer.alloc(MIB) // it is reused, as some sources do
    for (const i of range(mebibytes)) yield pass(sent, chunk.fill(i))
  }
  await ann.sendStream(box, source())
  const stop = new AbortController()
  const handler = async (m) => {
    for await (const chunk of m.stream()) pass(received, chunk)
    stop.abort()
  }
  await bob.work(box, handler, { large: true, signal: stop.signal })
  assert.equal(received.digest('hex'), sent.digest('hex'))
  assert.ok(most < 32 * MIB, `${most} bytes were held`)
  assert.equal(await bytesIn(box), 0)
})
