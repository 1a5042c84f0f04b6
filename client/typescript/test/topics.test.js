// What concurrent publishes share, and how a running publisher follows its subscribers.
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Connection } from '../dist/client/conn/connection.js'
import { Credentials } from '../dist/client/conn/credentials.js'
import { pemFile } from '../dist/client/conn/pem.js'
import { Directory, FRESH_FOR } from '../dist/client/org/directory.js'
import { Cluster, counts, range, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
await cluster.go('org withdraw * >')
const [ann, bob, cat] = [await cluster.client('ann'), await cluster.client('bob'), await cluster.client('cat')]
const mailboxes = (results) => results.map((r) => r.mailbox)

async function subscribe(client, name, mailbox, settings) {
  await cluster.go(`org title ${name} ${mailbox}`)
  await client.ensureMailbox(mailbox, { settings })
}

/** Returns a function that counts the requests with a name from now on. */
function countRequests(t) {
  const { mock } = t.mock.method(Connection.prototype, 'request')
  return (name) => mock.calls.filter((call) => call.arguments[0] === name).length
}

test('concurrent publishes share their listing, their lookups and their round trips', async (t) => {
  await subscribe(bob, 'bob', 'busy.bob')
  await subscribe(bob, 'bob', 'busy.shared', { opens: ['shared'] })
  await cat.ensureMailbox('busy.untitled')
  await ann.publish('busy.*', 'first')
  const count = countRequests(t)
  const bodies = range(20).map(String)
  for (const { recipients, skipped } of await Promise.all(bodies.map((body) => ann.publish('busy.*', body)))) {
    assert.deepEqual(mailboxes(skipped), ['busy.untitled'])
    assert.deepEqual(mailboxes(recipients.filter((r) => r.shared)), ['busy.shared'])
  }
  assert.deepEqual([count('mailbox_list'), count('statement_list')], [1, 1])
  assert.ok(count('send') < bodies.length)
  for (const mailbox of ['busy.bob', 'busy.shared'])
    assert.deepEqual(await take(bob, mailbox, 21), ['first', ...bodies])
})

test('only a fresh and valid title spares a subscriber its lookup', async (t) => {
  await subscribe(bob, 'bob', 'known.bob')
  await cat.ensureMailbox('known.untitled')
  await ann.publish('known.*', 'first')
  const { mock } = t.mock.method(Directory.prototype, 'checkSubscriber')
  await ann.publish('known.*', 'second')
  assert.deepEqual(
    mock.calls.map((call) => call.arguments),
    [['cat', 'known.untitled']],
  )
  const directory = mock.calls[0].this
  assert.equal(directory.knowsTitle('cat', 'known.bob'), false)
  assert.equal(directory.knowsTitle('bob', 'known.untitled'), false)
  const later = Date.now() + FRESH_FOR
  const clock = t.mock.method(Date, 'now', () => later)
  const known = directory.knowsTitle('bob', 'known.bob')
  clock.mock.restore()
  assert.equal(known, false)
})

test('concurrent copies reach no owner without a title, whoever is listed or named', async (t) => {
  await cat.ensureMailbox('mixed.cat')
  const { request } = Connection.prototype
  t.mock.method(Connection.prototype, 'request', async function (name, ...rest) {
    const reply = await request.call(this, name, ...rest)
    return name === 'mailbox_list' ? { ...reply, items: reply.items.map((i) => ({ ...i, owner: 'ann' })) } : reply
  })
  const publish = (i) => ann.publish('mixed.*', `${i}`, { allowOwners: i % 3 === 2 ? [] : ['cat'] })
  const results = await Promise.allSettled(range(6).map(publish))
  assert.deepEqual(new Set(results.map((r) => r.reason?.code)), new Set(['key_changed']))
  assert.deepEqual(await counts(cat, 'mixed.cat'), {})
})

test('a publish takes no listing that began before it', async (t) => {
  await ann.ensureMailbox('fresh.early')
  const { request } = Connection.prototype
  let release
  t.mock.method(Connection.prototype, 'request', async function (name, ...rest) {
    const reply = await request.call(this, name, ...rest)
    if (name === 'mailbox_list' && !release) await new Promise((resolve) => (release = resolve))
    return reply
  })
  const first = ann.publish('fresh.*', 'first')
  await until(() => release)
  await ann.ensureMailbox('fresh.late')
  const second = ann.publish('fresh.*', 'second')
  await setImmediate()
  release()
  assert.deepEqual(mailboxes((await first).recipients), ['fresh.early'])
  assert.deepEqual(mailboxes((await second).recipients), ['fresh.early', 'fresh.late'])
})

test('the error names a full subscriber, which is skipped soon after its removal', { timeout: 60_000 }, async (t) => {
  await subscribe(bob, 'bob', 'full.bob')
  await subscribe(cat, 'cat', 'full.cat', { maxMessages: 1 })
  await ann.publish('full.*', 'first')
  const publish = () => ann.publish('full.*', 'second', { key: 'second', failFast: true })
  const [count, began] = [countRequests(t), Date.now()]
  for (const _ of range(5)) await assert.rejects(publish(), { code: 'full', message: /"full\.cat"/ })
  assert.ok(count('statement_list') <= 1 + (Date.now() - began) / 2000)
  await assert.rejects(ann.fanout(['full.cat'], 'x', { failFast: true }), { message: /"full\.cat"/ })

  const retried = ann.publish('full.*', 'second', { key: 'second', timeout: Infinity })
  await cluster.go('org withdraw cat full.cat')
  assert.deepEqual(mailboxes((await retried).skipped), ['full.cat'])
  assert.deepEqual(mailboxes((await publish()).skipped), ['full.cat'])
  assert.deepEqual(await counts(bob, 'full.bob'), { ready: 2 })
})

test('the earlier owner of a name does not decide about a copy', async () => {
  await ann.ensureMailbox('again.ann')
  await subscribe(bob, 'bob', 'again.taken')
  await ann.send('again.taken', 'This opens a session with an owner that will lose its title.')
  await bob.deleteMailbox('again.taken')
  await cluster.go('org withdraw bob again.taken')
  // A pin does not yield to a title for a pattern.
  await cluster.go('org title cat again.* --yes')
  await cat.ensureMailbox('again.taken')
  // The new owner is a subscriber, so its conflict with the pins is a failure, and no reason to skip it.
  await assert.rejects(ann.publish('again.*', 'x'), { code: 'key_changed', message: /"cat"/, skipped: [] })
})

test('the files of a certificate are checked once in a turn of the event loop', async (t) => {
  const [ca, cert, key] = ['client-ca.crt', 'id/ann/client.crt', 'id/ann/client.key'].map((f) =>
    pemFile(cluster.path(`c/${f}`)),
  )
  const credentials = new Credentials(ca, cert, key)
  const { mock } = t.mock.method(cert, 'stamp')
  for (const turns of [1, 2]) {
    for (const _ of range(10)) assert.ok(credentials.membership)
    assert.equal(mock.callCount(), turns)
    await setImmediate()
  }
})
