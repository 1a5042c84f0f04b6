// What uploads, handlers and senders report when something goes wrong, against one real node.
import assert from 'node:assert/strict'
import { createReadStream, writeFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { after, test } from 'node:test'
import { Cluster, counts, next } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const bob = await cluster.client('bob')
const HOUR = 3_600_000

let boxes = 0
async function mailbox(settings) {
  const name = `box${++boxes}`
  await bob.ensureMailbox(name, { settings })
  return name
}

/** Lets a handler have one message, and returns that as it is stored afterwards. */
async function handleOnce(handler) {
  const [box, stop] = [await mailbox(), new AbortController()]
  await bob.send(box, 'job')
  const once = (m) => {
    stop.abort()
    return handler(m)
  }
  await bob.work(box, once, { signal: stop.signal, grace: Infinity })
  for await (const stored of bob.peek(box)) return stored
  assert.fail(`the message was acknowledged after ${handler}`)
}

test('a source that an earlier call has used is refused', async () => {
  const box = await mailbox()
  writeFileSync(cluster.path('file'), 'body')
  async function* generate() {
    yield 'body'
  }
  const open = () => createReadStream(cluster.path('file'))
  const wrap = (stream) => ({ [Symbol.asyncIterator]: () => stream[Symbol.asyncIterator]() })
  const refused = { code: 'bad_request', hint: /Open the body again/ }
  for (const first of ['missing', 'Not A Name']) {
    for (const source of [open(), Readable.toWeb(open()), generate(), wrap(Readable.toWeb(open()))]) {
      await assert.rejects(bob.sendStream(first, source))
      await assert.rejects(bob.sendStream(box, source), refused)
      await assert.rejects(bob.sendStream(box, source), refused)
    }
  }
  assert.deepEqual(await counts(bob, box), {})
  const restarting = { [Symbol.asyncIterator]: generate }
  await assert.rejects(bob.sendStream('missing', restarting), { code: 'not_found' })
  assert.equal((await bob.sendStream(box, restarting)).bytes, 4)
})

test('a refused nack becomes neither an ack nor another kind of nack', async () => {
  const ignore = () => {}
  for (const [handler, failures] of [
    [(m) => m.retry({ delay: 24 * HOUR }), 0],
    [(m) => m.retry({ delay: -5 }), 0],
    [(m) => m.retry({ delay: Number.NaN }), 0],
    [(m) => m.retry({ dealy: 5 }).catch(ignore), 0],
    [(m) => m.release(null).catch(ignore), 0],
    [(m) => m.reject({ code: 'ECONNREFUSED' }).catch(ignore), 1],
    [(m) => m.reject({ final: 'false' }), 1],
  ]) {
    const stored = await handleOnce(handler)
    assert.deepEqual([stored.failures, stored.state === 'dead'], [failures, false], `${handler}`)
  }
  assert.equal(bob.troubles.filter((e) => /reduced to 12h/.test(e.message)).length, 1)
})

test('the last error has the text of any cause', async () => {
  const circular = new Error('loop')
  circular.cause = circular
  for (const [thrown, text] of [
    [new AggregateError([new Error('one'), new Error('two')]), 'AggregateError: one; two'],
    [new Error('fetch failed', { cause: new Error('refused') }), 'fetch failed: refused'],
    [{ status: 500 }, '{ status: 500 }'],
    [circular, 'loop'],
  ]) {
    assert.equal((await handleOnce(() => Promise.reject(thrown))).lastError.text, text)
  }
  assert.equal((await handleOnce((m) => m.reject(new Error('boom')))).lastError?.text, 'boom')
})

test('a message that expires sooner than its sender expects causes one warning', async () => {
  const [box, client] = [await mailbox({ ttl: HOUR }), await cluster.client('bob')]
  for (const options of [{ ttl: HOUR }, { delay: HOUR / 2 }]) await client.send(box, 'x', options)
  assert.deepEqual(client.troubles, [])
  for (const options of [{ ttl: 720 * HOUR }, { ttl: 2 * HOUR }, { delay: 0.9 * HOUR }])
    await client.send(box, 'x', options)
  await next(bob, box)
  assert.equal(client.troubles.length, 2)
  assert.match(client.troubles[0].message, /TTL of 1h, not after the requested 30d/)
  assert.match(client.troubles[1].message, /expires 6m after it is due/)
})

test('close warns of a failed write that nobody has seen', async () => {
  for (const flushed of [false, true]) {
    const client = await cluster.client('bob')
    const sender = client.sender('missing')
    await sender.write('x')
    await Promise.all([flushed && assert.rejects(sender.flush()), client.close()])
    const codes = client.troubles.map((e) => e.code)
    assert.deepEqual(codes, flushed ? [] : ['not_found'])
  }
})
