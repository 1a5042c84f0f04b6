// Settings, order, dead and delayed messages, peek and replay, against one real node and the Go command line.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { buffer } from 'node:stream/consumers'
import { after, test } from 'node:test'
import { PositionGoneError } from 'sealmq'
import { SendSession } from 'sealmq/envelope'
import { hashOrderKey } from 'sealmq/wire'
import { Connection } from '../dist/client/conn/connection.js'
import { Cluster, counts, next, range, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
const [HOUR, DAY] = [3_600_000, 86_400_000]

let boxes = 0
/** A new mailbox of bob, with these messages from ann. */
async function mailbox(settings = {}, ...bodies) {
  const name = `box${++boxes}`
  await bob.ensureMailbox(name, { settings })
  await Promise.all(bodies.map((body) => ann.send(name, body)))
  return name
}

async function all(items) {
  const list = []
  for await (const item of items) list.push(item)
  return list
}
const texts = async (items) => (await all(items)).map((stored) => stored.message.text())
const viaJSON = (value) => JSON.parse(JSON.stringify(value))

test('every setting means the same as in Go', async () => {
  const settings = {
    ...{ ttl: 31 * DAY, lease: 2000, failures: 3, maxMessages: 4, maxBytes: 5000, overflow: 'drop-oldest' },
    ...{ pause: 'receive', backoff: 6000, backoffMax: 7000, dedupWindow: HOUR, deadKeep: DAY, keys: 'local' },
    ...{ targetAge: 8000, opens: ['compressed', 'shared'], order: 'strict', onDead: 'continue', keep: 2 * HOUR },
    ...{ keepMessages: 9, keepBytes: 10_000, receipts: 'signed', audit: 'access', keysLast: 'ttl' },
    ...{ leaseExpiry: 'failure', maxLeased: 11, deliveryRate: '30/m', retryOrder: 'turns' },
  }
  const words =
    'ttl=31d lease=2s failures=3 max-messages=4 max-bytes=5000 overflow=drop-oldest pause=receive backoff=6s ' +
    'backoff-max=7s dedup-window=1h dead-keep=1d keys=local target-age=8s opens=compressed,shared order=strict ' +
    'on-dead=continue keep=2h keep-messages=9 keep-bytes=10000 receipts=signed audit=access keys-last=ttl ' +
    'lease-expiry=failure max-leased=11 delivery-rate=0.5/s retry-order=turns'
  await cluster.go(`--as bob mailbox create by-go --set ${words.replaceAll(' ', ' --set ')}`)
  const box = await mailbox(settings)
  for (const name of ['by-go', box]) assert.deepEqual((await bob.showMailbox(name)).settings, settings)

  // Go gives a message more than 14 days only if it accepts the owner's signature.
  await cluster.go(`--as ann send ${box} x`)
  const [stored] = await all(bob.peek(box))
  assert.ok(stored.expires - Date.now() > 29 * DAY)
})

test('the message after a dropped one of its key says so', async () => {
  const box = await mailbox({ maxMessages: 2, overflow: 'drop-oldest' })
  for (const body of ['create', 'pay', 'ship']) await ann.send(box, body, { orderKey: 'k' })
  for (const body of ['pay', 'ship']) {
    const message = await next(bob, box)
    assert.deepEqual([message.text(), message.afterGap], [body, body === 'pay'])
    await message.ack()
  }
})

test('settings change in a running client, and others keep their values', async () => {
  const box = await mailbox({ failures: 3, keys: 'local' })
  const body = 'again '.repeat(5000)
  await bob.send(box, body, { compress: true })
  await bob.setMailbox(box, { opens: ['compressed'], ttl: 20 * DAY, keys: 'cluster' })
  await bob.send(box, body, { compress: true })
  const [plain, packed] = await all(bob.peek(box))
  assert.ok(plain.bytes > body.length && packed.bytes < body.length / 10)
  assert.ok(plain.expires - Date.now() < 15 * DAY && packed.expires - Date.now() > 19 * DAY)
  assert.deepEqual(await take(await cluster.client(cluster.host('bob', 'bob2')), box, 2), [body, body])

  assert.deepEqual(await bob.ensureMailbox(box, { settings: { lease: 5000, ttl: 0 } }), { created: false })
  const { failures, lease, ttl } = viaJSON(await bob.showMailbox(box)).settings
  assert.deepEqual([failures, lease, ttl], [3, 5000, 14 * DAY])

  await assert.rejects(ann.setMailbox(box, { ttl: 20 * DAY }), { code: 'permission_denied', hint: /as the owner/ })
  await assert.rejects(ann.ensureMailbox(box, { settings: { failures: 1 } }), { code: 'exists' })
  await assert.rejects(bob.setMailbox('nowhere', { failures: 1 }), { code: 'not_found' })
  const wrong = [{}, null, { lease: 1 }, { lease: '5s' }, { leese: 1 }, { pause: true }, { opens: 'all' }, { ttl: -1 }]
  for (const settings of [...wrong, { backoff: 2000, backoffMax: 1000 }])
    await assert.rejects(bob.setMailbox(box, settings), { code: 'bad_request' }, JSON.stringify(settings))
  assert.equal((await bob.showMailbox(box)).settings.failures, 3)
})

test('an ordering key is the same key in Go', async () => {
  assert.equal(hashOrderKey(Buffer.from(range(16)), 'order-17').toString('hex'), '0842960db45c655c')
  const box = await mailbox({ opens: ['shared', 'large'] })
  await cluster.go(`--as ann send ${box} first --order-key größe`)
  await ann.send(box, 'second', { orderKey: 'größe' })
  await ann.fanout([box], 'third', { orderKey: 'größe' })
  await ann.sendStream(box, Buffer.alloc(1_100_000), { orderKey: 'größe' })
  await ann.send(box, 'other', { orderKey: 'other' })
  const batch = () => bob.receive(box, { max: 9, large: true })
  for (const sizes of [[5, 5], [6], [5], [1_100_000]]) {
    const messages = await batch()
    assert.deepEqual(
      messages.map((m) => m.size),
      sizes,
    )
    assert.deepEqual(await batch(), [])
    await Promise.all(messages.map((m) => m.ack()))
  }
  for (const options of [{ orderKey: '' }, { orderKey: 'ü'.repeat(128) }, { orderKey: 'k', priority: 'high' }])
    await assert.rejects(ann.send(box, 'x', options), { code: 'bad_request' })
})

test('an idempotency key is at most as large as a body', async () => {
  const key = 'ü'.repeat(2 ** 19 + 1)
  await assert.rejects(ann.send('any', 'x', { key }), { code: 'bad_request', message: /idempotency key/ })
})

test('a sender stores nothing behind a failed message of the same key, but separate sends go on', async () => {
  for (const [settings, options, expected] of [
    [{}, { orderKey: 'k' }, ['taken', 'other']],
    [{ order: 'strict' }, {}, ['taken']],
  ]) {
    const box = await mailbox(settings)
    await ann.send(box, 'taken', { key: 'taken' })
    const sender = ann.sender(box)
    await Promise.all([
      sender.write('conflict', { ...options, key: 'taken' }),
      sender.write('behind', options),
      sender.write('other', { orderKey: 'other' }),
    ])
    await assert.rejects(sender.flush(), { code: 'id_conflict' })
    assert.deepEqual(await texts(bob.peek(box)), expected)

    const sends = [ann.send(box, 'conflict', { ...options, key: 'taken' }), ann.send(box, 'separate', options)]
    const [refused, stored] = await Promise.allSettled(sends)
    assert.deepEqual([refused.reason.code, stored.status], ['id_conflict', 'fulfilled'])
  }
})

test('priorities, to Go and from Go', async () => {
  const box = await mailbox()
  await Promise.all(['low', 'normal', 'urgent'].map((priority) => ann.send(box, priority, { priority })))
  await cluster.go(`--as ann send ${box} high --priority high`)
  assert.equal((await cluster.json(`--as bob recv ${box}`))[0].priority, 'urgent')
  assert.deepEqual(
    (await bob.receive(box, { max: 9 })).map((m) => `${m.text()} ${m.priority}`),
    ['high high', 'normal normal', 'low low'],
  )
  await assert.rejects(ann.send(box, 'x', { priority: 3 }), { code: 'bad_request' })
  await bob.setMailbox(box, { order: 'strict' })
  await assert.rejects(ann.send(box, 'x', { priority: 'low' }), { code: 'bad_request', message: /order=strict/ })
})

test('dead letters keep the error of their handler, and can be requeued or discarded', async () => {
  const box = await mailbox({ failures: 1 }, 'thrown', 'final', 'kept')
  await (await next(bob, box)).release()
  const stop = new AbortController()
  const handler = (m) => {
    if (m.text() === 'thrown') throw new Error('card declined')
    if (m.text() === 'final') return m.reject({ final: true, code: 402, cause: 'no such order' })
    stop.abort()
    return m.release()
  }
  await bob.work(box, handler, { signal: stop.signal })
  const dead = viaJSON(await all(bob.deadLetters(box)))
  assert.deepEqual(
    dead.map((d) => [d.seq, d.reason, d.failures, d.id.length, typeof d.lastFailed]),
    [
      ['1', 'failures', 1, 32, 'string'],
      ['2', 'verdict', 1, 32, 'string'],
    ],
  )
  assert.match(await cluster.go(`--as bob dead show ${box} 1`), /card declined/)
  const [, { lastError, deadReason, id }] = await all(bob.peek(box, { states: ['dead'] }))
  assert.deepEqual([lastError.code, lastError.text, deadReason, id], [402, 'no such order', 'verdict', dead[1].id])

  assert.deepEqual(await bob.requeue(box, [dead[0].seq, 1n, 3, 99]), { messages: 1, expired: 0 })
  assert.equal(await bob.discardDead(box, range(1500)), 1)
  assert.deepEqual(await take(bob, box, 2), ['thrown', 'kept'])
  for (const seqs of [1n, [-1], [1.5], ['x'], [null], [2 ** 53]])
    await assert.rejects(bob.requeue(box, seqs), { code: 'bad_request' })
})

test('a backoff ends on request, and the delay of a sender does not', async () => {
  const box = await mailbox({}, 'a', 'b', 'c')
  await ann.send(box, 'later', { delay: HOUR })
  for (let i = 0; i < 3; i++) await (await next(bob, box)).reject({ delay: HOUR })
  assert.deepEqual([await bob.retryNow(box, []), await bob.retryNow(box, [2, 2n, 4, 99])], [0, 1])
  assert.equal(await bob.retryAllNow(box), 2)
  assert.deepEqual((await take(bob, box, 3)).sort(), ['a', 'b', 'c'])
  assert.equal((await bob.showMailbox(box)).delayed, 1n)
})

test('a rate is checked, and one that lets the backlog expire gives a warning', async () => {
  const box = await mailbox({ ttl: HOUR }, 'a', 'b', 'c')
  for (const deliveryRate of [5, '5', '-5/s', '0/s', '0.5/h', '5/d'])
    await assert.rejects(bob.setMailbox(box, { deliveryRate }), { code: 'bad_request', message: /such as 50\/s/ })
  const warned = once(bob, 'warning')
  for (const deliveryRate of ['1/m', '1/h', 'none']) await bob.setMailbox(box, { deliveryRate })
  assert.match((await warned)[0].message, /at 1\/h, some of the 3 messages/)
  assert.equal((await bob.showMailbox(box)).settings.deliveryRate, undefined)
  await Promise.all([once(bob, 'warning'), bob.ensureMailbox(box, { settings: { deliveryRate: '1/h' } })])
})

test('delayed messages are listed, and cancelled by the owner or by their sender', async () => {
  const box = await mailbox()
  const due = new Date(Date.now() + HOUR)
  const sent = await Promise.all(range(1030).map((i) => ann.send(box, '', { delay: i ? due : 2 * HOUR })))
  const listed = await all(bob.scheduled(box))
  assert.deepEqual([listed.length, listed[0].due, listed.at(-1).id], [1030, due, sent[0].id])
  assert.equal(await bob.cancelSent(box, [sent[0].id]), 0)
  assert.equal(await ann.cancelSent(box, [viaJSON(sent[0]).id]), 1)
  assert.equal((await all(bob.peek(box, { metadata: true }))).length, 1029)
  assert.equal(await bob.cancelScheduled(box, range(1030)), 1028)
  assert.deepEqual(await counts(bob, box), { delayed: 1 })
  await assert.rejects(ann.cancelSent(box, ['17']), { code: 'bad_request' })
})

test('a peek shows every state and form, and changes nothing', async (t) => {
  const box = await mailbox({ opens: ['large', 'compressed', 'shared'] }, 'leased')
  await next(bob, box)
  const [large, text] = [randomBytes(1_100_000), 'again '.repeat(99)]
  await cluster.go(`--as ann send ${box} delayed --delay 1h`)
  await ann.fanout([box], text, { compress: true })
  await ann.sendStream(box, large)
  const seal = t.mock.method(SendSession.prototype, 'seal', () => randomBytes(99))
  await ann.send(box, 'forged')
  seal.mock.restore()

  const [leased, delayed, shared, pieces, forged] = await all(bob.peek(box))
  assert.deepEqual([leased.state, leased.attempts, leased.until > new Date()], ['leased', 1, true])
  assert.deepEqual([delayed.state, delayed.message.text(), delayed.message.sender], ['delayed', 'delayed', 'ann'])
  assert.equal(shared.message.text(), text)
  assert.ok((await buffer(pieces.message.stream())).equals(large))
  assert.deepEqual([viaJSON(forged).error.code, forged.message], ['bad_seal', undefined])
  assert.deepEqual(await counts(bob, box), { ready: 3, leased: 1, delayed: 1 })
  assert.deepEqual(await texts(bob.peek(box, { after: leased.seq, limit: 1 })), ['delayed'])

  await cluster.go(`grant add ann stat ${box}`)
  const [seen] = await all(ann.peek(box))
  assert.deepEqual([seen.id, seen.message, seen.error.code], [leased.id, undefined, 'no_key'])
  await assert.rejects(all(ann.replay(box)), { code: 'no_key' })
  await assert.rejects(all(bob.peek('nowhere')), { code: 'permission_denied', hint: /stat/ })
  await assert.rejects(all(bob.peek(box, { signal: AbortSignal.abort() })), { name: 'AbortError' })
  for (const options of [{ states: ['gone'] }, { limit: 0 }, { after: -1 }, { metadata: 1 }, { from: 1 }])
    await assert.rejects(all(bob.peek(box, options)), { code: 'bad_request' })
})

test('a replay reads acknowledged messages, resumes, and skips nothing in silence', async () => {
  const box = await mailbox({ keep: HOUR }, 'a', 'b')
  await cluster.go(`--as ann send ${box} c`)
  await take(bob, box, 2)
  const [a, b, c] = await all(bob.replay(box))
  assert.deepEqual([a.state, b.message.text(), c.state], ['retained', 'b', 'ready'])
  assert.deepEqual(await texts(bob.replay(box, { from: viaJSON(a).next })), ['b', 'c'])
  assert.deepEqual(await texts(bob.replay(box, { from: c.next })), [])
  assert.deepEqual(await texts(bob.replay(box, { since: c.storedAt })), ['c'])
  await assert.rejects(all(bob.replay(box, { from: 99 })), { code: 'precondition_failed' })
  await assert.rejects(all(bob.replay(box, { from: 1, since: new Date() })), { code: 'bad_request' })

  await bob.setMailbox(box, { keepMessages: 1 })
  await until(async () => (await all(bob.peek(box))).length === 2)
  const gone = await all(bob.replay(box, { from: a.seq })).catch((e) => e)
  assert.ok(gone instanceof PositionGoneError)
  assert.deepEqual([gone.code, gone.oldest, viaJSON(gone).oldest], ['position_gone', b.seq, '2'])
})

test('a replay refuses the cursor of another mailbox, and a strict one reports every gap', async () => {
  const [box, other] = [await mailbox({ keep: HOUR }, 'a', 'b'), await mailbox({}, 'x', 'y')]
  const [{ cursor }] = await all(bob.replay(box))
  assert.deepEqual(await texts(bob.replay(box, { from: cursor, strict: true })), ['b'])
  assert.equal(await cluster.go(`--as bob replay ${box} --from ${cursor}`).then((out) => out.trim()), 'b')
  await assert.rejects(all(bob.replay(other, { from: cursor })), { code: 'precondition_failed' })
  await assert.rejects(all(bob.replay(box, { from: '2@zz' })), { code: 'bad_request' })

  await bob.send(box, 'c', { delay: HOUR }).then(({ seq }) => bob.cancelScheduled(box, [seq]))
  assert.deepEqual(await texts(bob.replay(box, { from: cursor })), ['b'])
  await assert.rejects(all(bob.replay(box, { from: cursor, strict: true })), { code: 'position_gone', oldest: 4n })
})

test('a replay follows through an outage, pins new senders, and ends quietly', async () => {
  const box = await mailbox()
  const [eve, reader] = [await cluster.client('eve'), await cluster.client('bob')]
  const stop = new AbortController()
  const replay = bob.replay(box, { follow: true, signal: stop.signal })
  const endless = all(reader.replay(await mailbox(), { follow: true }))
  const sendAndRead = async () => (await Promise.all([replay.next(), eve.send(box, 'x')]))[0].value.message.trust
  assert.equal(await sendAndRead(), 'new')
  const [node] = cluster.nodes.keys()
  await Promise.all([once(bob, 'disconnect'), cluster.kill(node)])
  await cluster.startNode(node)
  assert.equal(await sendAndRead(), 'pinned')
  const waiting = replay.next()
  stop.abort()
  await reader.close()
  assert.deepEqual([(await waiting).done, await endless], [true, []])
})

test('a longer TTL reaches waiting messages on request', async () => {
  await bob.ensureMailbox('backlog', { settings: { ttl: HOUR } })
  await ann.send('backlog', 'waiting')
  await bob.setMailbox('backlog', { ttl: 5 * HOUR })
  assert.deepEqual(await bob.prolongMessages('backlog', { countOnly: true }), { prolonged: 0n, expireEarlier: 1n })
  assert.equal(JSON.stringify(await bob.prolongMessages('backlog')), '{"prolonged":"1","expireEarlier":"0"}')
})

test('mailboxes are listed, purged and deleted', async () => {
  for (const name of ['list.a', 'list.b.c', 'listless']) await bob.ensureMailbox(name)
  const listed = async (...args) => (await all(bob.mailboxes(...args))).map((box) => box.name)
  assert.deepEqual([await listed('list.>'), await listed('list.*')], [['list.a', 'list.b.c'], ['list.a']])
  assert.ok((await listed()).includes('listless'))
  await assert.rejects(listed('a..b'), { code: 'bad_request' })

  await Promise.all([ann.send('list.a', 'now'), ann.send('list.a', 'later', { delay: HOUR })])
  await assert.rejects(bob.purgeMailbox('list.a', { states: ['old'] }), { code: 'bad_request' })
  assert.equal(JSON.stringify(await bob.purgeMailbox('list.a', { states: ['delayed'] })), '{"removed":"1"}')
  assert.deepEqual(await counts(bob, 'list.a'), { ready: 1 })
  assert.deepEqual([await bob.purgeMailbox('list.a'), await counts(bob, 'list.a')], [{ removed: 1n }, {}])

  // The former owner can send to whoever creates the mailbox next.
  await bob.deleteMailbox('list.a')
  await assert.rejects(bob.deleteMailbox('list.a'), { code: 'not_found' })
  const cat = await cluster.client('cat')
  await cat.ensureMailbox('list.a')
  await bob.send('list.a', 'to the new owner')
  assert.deepEqual(await take(cat, 'list.a'), ['to the new owner'])
})

test('a new mailbox accepts no message before its long TTL applies', async (t) => {
  const { request } = Connection.prototype
  let name
  t.mock.method(Connection.prototype, 'request', async function (asked, fields) {
    const reply = await request.call(this, asked, fields)
    if (['mailbox_ensure', 'key_record_publish'].includes(asked)) {
      await ann.send(name, 'at once')
      await ann.send(name, 'in time', { delay: 199 * DAY })
    }
    return reply
  })
  await cluster.go('--as bob mailbox create long.bare --no-keys')
  const cases = { 'long.new': {}, 'long.local': { keys: 'local' }, 'long.bare': {} }
  for (name in cases) {
    await bob.ensureMailbox(name, { settings: { ttl: 200 * DAY, ...cases[name] } })
    assert.deepEqual(await take(bob, name), ['at once'])
    assert.deepEqual(await counts(bob, name), { delayed: 1 })
  }
})

test('showMailbox counts what waits behind a dead letter, and what was dropped', async () => {
  const box = await mailbox()
  assert.equal((await bob.showMailbox(box)).oldestAt, undefined)
  for (const body of 'abc') await ann.send(box, body, { orderKey: 'k' })
  await (await next(bob, box)).reject({ final: true })
  const { delayed, behind, heldKeys, oldestAt } = await bob.showMailbox(box)
  assert.deepEqual([delayed, behind, heldKeys], [0n, 2n, 1n])
  assert.ok(Math.abs(oldestAt - Date.now()) < HOUR)
  const { expired, dropped } = await bob.showMailbox(
    await mailbox({ maxMessages: 1, overflow: 'drop-oldest' }, 'a', 'b'),
  )
  assert.deepEqual([expired, dropped], [0n, 1n])
})

test('renewKeys opens mailboxes again whose keys have expired', async (t) => {
  const dan = await cluster.client('dan')
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() - 31 * DAY })
  for (const name of ['away.a', 'away.b']) await dan.ensureMailbox(name, { settings: { keysLast: '30d' } })
  t.mock.timers.reset()
  await dan.ensureMailbox('away.c')
  await assert.rejects(ann.send('away.a', 'x'), { code: 'no_key' })
  assert.deepEqual(await dan.renewKeys('away.a'), [{ mailbox: 'away.a' }])
  await ann.send('away.a', 'x')
  await assert.rejects(ann.send('away.b', 'x'), { code: 'no_key' })

  const { request } = Connection.prototype
  const refusing = t.mock.method(Connection.prototype, 'request', function (name, fields) {
    return name === 'key_record_publish' ? Promise.reject(new Error('refused')) : request.call(this, name, fields)
  })
  const results = async () => (await dan.renewKeys('away.*')).map(({ mailbox, error }) => `${mailbox} ${error?.code}`)
  assert.deepEqual(await results(), ['away.a undefined', 'away.b internal', 'away.c undefined'])
  refusing.mock.restore()
  assert.equal((await results())[1], 'away.b undefined')
  await ann.send('away.b', 'x')
  await assert.rejects(dan.renewKeys(7), { code: 'bad_request' })
})

test('a sender opens another session when an import has taken its own', async () => {
  const box = await mailbox({}, 'before')
  await cluster.go(`--as bob export ${box} --to ${box}.zst`)
  await cluster.go(`--as bob mailbox rm ${box} --yes`)
  await cluster.go(`--as bob import ${box}.zst`)
  await ann.send(box, 'after')
  assert.equal((await bob.showMailbox(box)).ready, 2n)
})
