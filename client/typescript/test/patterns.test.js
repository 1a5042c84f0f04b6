// Wildcard patterns, and request and reply, against one real node and the Go command line.
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { after, test } from 'node:test'
import { matches, slotOf } from 'sealmq/wire'
import { MailboxCache } from '../dist/client/cache.js'
import { Connection } from '../dist/client/conn/connection.js'
import { Inbox } from '../dist/client/recv/inbox.js'
import { Cluster, counts, next, range, run, source, until } from './cluster.js'

const cluster = await Cluster.start(1, 4)
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]

/** New mailboxes of bob, one in each of `n` parts of the slots, so that they are in different groups. */
async function mailboxes(prefix, n, settings) {
  const names = range(n).map((part) =>
    range(999)
      .map((i) => `${prefix}.m${i}`)
      .find((name) => Math.floor((slotOf(name) * n) / 4096) === part),
  )
  await Promise.all(names.map((name) => bob.ensureMailbox(name, { settings })))
  return names
}

/** Runs `work` until the test ends or `stop` is called. `seen` has the messages whose handlers have started. */
function worker(t, client, pattern, options = {}, handler = () => {}) {
  const [controller, seen] = [new AbortController(), []]
  const done = client.work(pattern, (m) => seen.push(m) && handler(m), { ...options, signal: controller.signal })
  const stop = () => {
    controller.abort()
    return done
  }
  t.after(stop)
  return { seen, stop, until: (n) => Promise.race([done, until(() => seen.length >= n)]) }
}

test('what a pattern matches', async () => {
  const names = ['a', 'a.b', 'a.b.c', 'b.b']
  const matching = (pattern) => names.filter((name) => matches(pattern, name)).join(' ')
  assert.deepEqual(['*', 'a.*', 'a.>', '*.b', '>'].map(matching), ['a', 'a.b', 'a.b a.b.c', 'a.b b.b', names.join(' ')])
  for (const pattern of ['a.>.b', 'a*', 'A.*'])
    await assert.rejects(bob.subscribe(pattern).next(), { code: 'bad_request', hint: /billing\.>/ })
  await assert.rejects(bob.receive('a.*'), { code: 'bad_request', hint: /work or subscribe/ })
})

test('a worker drops the keys of idle mailboxes, and still opens their messages', async (t) => {
  const names = await mailboxes('idle', 8)
  const [inboxes, { prepare }] = [[], Inbox.prototype]
  Inbox.prototype.prepare = function () {
    inboxes.push(new WeakRef(this))
    return prepare.call(this)
  }
  t.after(() => Object.assign(Inbox.prototype, { prepare }))
  const { maxBytes } = MailboxCache
  MailboxCache.maxBytes = 1
  t.after(() => Object.assign(MailboxCache, { maxBytes }))
  const w = worker(t, await cluster.client('bob'), 'idle.*')
  for (const round of [1, 2, 3]) {
    await Promise.all(names.map((name) => ann.send(name, name, { orderKey: 'key' })))
    await w.until(names.length)
    const got = w.seen.splice(0).map((m) => `${m.mailbox} ${m.body} ${m.attempt}`)
    assert.deepEqual(got.sort(), names.map((name) => `${name} ${name} 1`).sort(), `round ${round}`)
    await until(() => {
      globalThis.gc()
      return new Set(inboxes.flatMap((inbox) => inbox.deref() ?? [])).size <= names.length / 2
    })
  }
})

// An identity's name can be any printable text, and a title must cover the same names as in Go.
test('a wildcard matches no empty token, and * does not match >', () => {
  for (const name of ['a.', 'a.>']) assert.equal(matches('a.*', name), false, name)
  assert.equal(matches('a.>', 'a.'), false)
  for (const name of ['a.>', 'a.*', 'a..b', 'a.b.']) assert.equal(matches('a.>', name), true, name)
})

test('one handler serves all groups in turn, and each mailbox in order', async (t) => {
  const names = await mailboxes('turn', 4)
  await Promise.all(names.flatMap((name) => range(50).map((i) => ann.send(name, `${i}`))))
  await bob.ensureMailbox('turn.not.this')
  await ann.send('turn.not.this', 'x')
  const w = worker(t, bob, 'turn.*')
  await w.until(200)
  await w.stop()
  for (const name of names) {
    assert.deepEqual(
      w.seen.filter((m) => m.mailbox === name).map((m) => Number(m.text())),
      range(50),
    )
    assert.deepEqual(await counts(bob, name), {})
  }
  assert.deepEqual([await counts(bob, 'turn.not.this'), bob.troubles], [{ ready: 1 }, []])
})

test('a backlog starves no other mailbox, even with the least credit', async () => {
  const [busy, ...others] = await mailboxes('fair', 4)
  await Promise.all(range(5).map(() => ann.send(busy, 'x')))
  const missing = new Set(others)
  let first = true
  for await (const m of bob.subscribe('fair.>', { credit: 1, creditBytes: 1 })) {
    if (first) await ann.fanout(others, 'y')
    first = false
    await (m.mailbox === busy ? m.release() : m.ack())
    if (missing.delete(m.mailbox) && !missing.size) break
  }
  await until(async () => (await counts(bob, busy)).ready === 5)
})

test('it finds later mailboxes and all forms from Go, and gives a new mailbox its keys', async (t) => {
  const sizes = []
  const w = worker(t, bob, 'late.>', { large: true }, async (m) => sizes.push((await buffer(m.stream())).length))
  await cluster.go('--as bob mailbox create late.a --set opens=all')
  await cluster.go('--as bob mailbox create late.b.c --set opens=all')
  await cluster.go('--as ann send late.a,late.b.c shared')
  await ann.sendStream('late.a', Buffer.alloc(1_100_000))
  await until(() => sizes.length === 3)

  await cluster.go('--as bob mailbox rm late.a --yes')
  await cluster.go('--as bob mailbox create late.a --no-keys')
  await until(() => cluster.go('--as ann send late.a again').catch((e) => assert.match(e.stderr, /no_key/)))
  await w.until(4)
  await w.stop()
  assert.deepEqual(sizes.sort(), [1_100_000, 5, 6, 6])
})

test('it renews the keys of mailboxes without messages', async (t) => {
  const { now } = Date
  const past = t.mock.method(Date, 'now', () => now() - 8 * 86_400_000)
  const client = await cluster.client('bob')
  await Promise.all(['idle.a', 'idle.not.this'].map((name) => client.ensureMailbox(name)))
  past.mock.restore()
  const requests = t.mock.method(Connection.prototype, 'request')
  const published = () => requests.mock.calls.filter((call) => call.arguments[0] === 'key_record_publish')
  worker(t, bob, 'idle.*')
  await until(() => published().length)
  await published()[0].result
  assert.deepEqual(
    published().map(({ arguments: [, { name, version }] }) => [name, version]),
    [['idle.a', 2n]],
  )
})

test('a mailbox that cannot be opened is reported once, and holds up no other', async (t) => {
  const [name] = await mailboxes('mixed', 1)
  await ann.ensureMailbox('mixed.foreign')
  await cluster.go('grant add bob receive mixed.foreign')
  await ann.send('mixed.foreign', 'x')
  const client = await cluster.client('bob')
  const w = worker(t, client, 'mixed.*')
  await until(() => client.troubles.length)
  await ann.send(name, 'y')
  await w.until(1)
  assert.deepEqual(
    client.troubles.map((e) => [e.code, e.message.includes('mixed.foreign')]),
    [['no_key', true]],
  )
  assert.deepEqual(await counts(ann, 'mixed.foreign'), { ready: 1 })
})

test('after a lost connection it keeps what it holds, and gives back what never arrived', async (t) => {
  const [name] = await mailboxes('cut', 1, { lease: 3_600_000 })
  const relay = await cluster.relay(t)
  const client = await cluster.client('bob', { context: relay.context })
  const messages = client.subscribe('cut.*')
  t.after(() => messages.return())
  await Promise.all([ann.send(name, 'held'), ann.send(name, 'first')])
  const [held, first] = [(await messages.next()).value, (await messages.next()).value]
  await first.ack()

  // The node hears of the credit, but its delivery is lost.
  const { tell } = Connection.prototype
  const mock = t.mock.method(Connection.prototype, 'tell', function (what, id, fields) {
    if (what === 'pattern_credit' && fields.messages) relay.mute()
    tell.call(this, what, id, fields)
  })
  await ann.send(name, 'lost')
  await until(async () => (await counts(bob, name)).leased === 2)
  mock.mock.restore()
  relay.cut()
  const lost = (await messages.next()).value
  assert.deepEqual([lost.text(), lost.attempt], ['lost', 1])
  await Promise.all([held.ack(), lost.ack()])
  assert.deepEqual(await counts(bob, name), {})
})

test('replicas share a reply mailbox with each other and with Go', async (t) => {
  await Promise.all([bob.ensureMailbox('double'), ann.ensureMailbox('ann')])
  worker(t, bob, 'double', { concurrency: 8 }, (m) => m.reply(`${2 * m.json()}`))
  const replicas = [ann, await cluster.client('ann'), await cluster.client('ann')]
  const go = run(source('bin/test/requester'), [cluster.context, 'ann', 'double', 'ann'])
  t.after(() => go.child.kill())
  let lines = 0
  go.child.stdout.on('data', () => lines++)
  do {
    const replies = await Promise.all(
      range(30).map((i) => replicas[i % 3].request('double', `${i}`, { replyTo: 'ann' })),
    )
    assert.deepEqual(
      replies.map((m) => m.json()),
      range(30).map((i) => 2 * i),
    )
  } while (lines < 3 && go.child.exitCode === null)
  go.child.stdin.end()
  await go
  await until(async () => !Object.keys(await counts(ann, 'ann')).length)
})

test('a request without a reply, and replies that nobody waits for', async () => {
  const replyTo = 'replies'
  await Promise.all([bob.ensureMailbox('slow'), ann.ensureMailbox(replyTo)])
  const stop = new AbortController()
  const asking = ann.request('slow', 'x', { replyTo, signal: stop.signal })
  const request = await next(bob, 'slow')
  await ann.send('slow', 'after') // the request has been confirmed by then
  stop.abort()
  await assert.rejects(asking, { name: 'AbortError', code: 'timeout', outcome: 'unknown', message: /no reply arrived/ })
  await (await next(bob, 'slow')).ack()

  // Its own late reply and another process's old one are deleted, and an ordinary message is kept.
  const old = Buffer.from(request.correlation).fill(0, 15, 31)
  await Promise.all([request.reply('late'), request.reply('old', { correlation: old }), bob.send(replyTo, 'stray')])
  const again = ann.request('slow', 'y', { replyTo })
  await (await next(bob, 'slow')).reply('in time')
  assert.equal((await again).text(), 'in time')
  await until(async () => JSON.stringify(await counts(ann, replyTo)) === '{"delayed":1}')

  for (const options of [undefined, {}, { replyTo: 'slow' }, { replyTo, key: 'k' }, { replyTo, correlation: 'c' }])
    await assert.rejects(ann.request('slow', 'x', options), { code: 'bad_request' })
  await assert.rejects(ann.request('slow', 'x', { replyTo: 'double' }), { code: 'no_key', message: /mailbox double/ })
  assert.equal((await counts(bob, 'slow')).ready, undefined)

  const closing = await cluster.client('ann')
  const cut = assert.rejects(closing.request('slow', 'z', { replyTo }), { code: 'closed', outcome: 'unknown' })
  await next(bob, 'slow')
  await Promise.all([closing.close(), cut])
})
