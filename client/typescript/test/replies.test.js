// Replies go straight to the process that waits for them, and late ones expire.
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { OPTION, option } from 'sealmq/wire'
import { findCaller, newCorrelation } from '../dist/client/caller.js'
import { Connection } from '../dist/client/conn/connection.js'
import { DAY, HOUR, MINUTE } from '../dist/internal/time.js'
import { Cluster, next, range, run, source } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
await Promise.all([bob.ensureMailbox('double'), ann.ensureMailbox('ann.replies'), ann.ensureMailbox('ann.late')])

const isRouted = (item) => option(item.options, OPTION.send_item.reply_route) !== undefined
const lateId = (mailbox, wait = 0) => newCorrelation({ route: Buffer.alloc(8, 1), ends: Date.now() + wait }, mailbox)

/** Returns a function that lists the items that clients have sent from now on. */
function watchItems(t) {
  const { mock } = t.mock.method(Connection.prototype, 'request')
  return () => mock.calls.flatMap(({ arguments: [name, fields] }) => (name === 'send' ? fields.items : []))
}

/** Returns the minutes after which the newest message of a mailbox expires, and empties the mailbox. */
async function findTtl(mailbox) {
  const [{ items }] = await cluster.json(`--as ann peek ${mailbox}`)
  await ann.purgeMailbox(mailbox)
  return Math.round((Date.parse(items.at(-1).expires_at) - Date.parse(items.at(-1).stored_at)) / MINUTE)
}

test('a correlation id is tied to its reply mailbox', () => {
  const id = Buffer.from('sealmq request\x01\0\0\x01\0\0\0\0\0a client0123456789ab\x44\x3a\x64\xe8', 'latin1')
  assert.deepEqual(findCaller(id, 'shop.replies'), { route: Buffer.from('a client'), ends: 2 ** 40 })
  assert.equal(findCaller(id, 'shop.audit'), undefined)
  assert.equal(findCaller(id.subarray(0, -1), 'shop.replies'), undefined)
})

async function askFromReplicas(mailbox) {
  const replicas = await Promise.all(range(4).map(() => cluster.client('ann')))
  const ask = (i) => replicas[i % 4].request(mailbox, `${i}`, { replyTo: 'ann.replies' })
  for (const _ of range(3)) {
    const replies = await Promise.all(range(12).map(ask))
    assert.deepEqual(
      replies.map((m) => [m.json(), m.attempt]),
      range(12).map((i) => [i, 1]),
    )
  }
  await Promise.all(replicas.map((replica) => replica.close()))
}

test('replicas that share a mailbox get each reply as its first attempt', async () => {
  await bob.ensureMailbox('echo.node')
  const stop = new AbortController()
  const working = bob.work('echo.node', (m) => m.reply(m.body), { concurrency: 8, signal: stop.signal })
  await askFromReplicas('echo.node').finally(() => stop.abort())
  await working
})

test('so do they if Go replies', async () => {
  await bob.ensureMailbox('echo.go')
  const working = cluster.go('--as bob work echo.go --reply --concurrency 4 -- /bin/cat')
  await askFromReplicas('echo.go').finally(() => working.child.kill())
  await working
})

test('a reply to Go has its route', async (t) => {
  const go = run(source('bin/test/requester'), [cluster.context, 'ann', 'double', 'ann.replies'])
  t.after(() => go.child.kill())
  const request = await next(bob, 'double')
  go.child.stdin.end()
  const items = watchItems(t)
  const stop = new AbortController()
  await request.reply(`${2 * request.json()}`)
  await request.ack()
  const working = bob.work('double', (m) => m.reply(`${2 * m.json()}`), { signal: stop.signal })
  assert.match((await go).stdout, /^ok/)
  stop.abort()
  await working
  assert.ok(items().every(isRouted))
})

test('a late reply expires soon, unless the program has decided otherwise', async (t) => {
  const usual = (14 * DAY) / MINUTE
  const items = watchItems(t)
  for (const [options, minutes, routed] of [
    [{ correlation: lateId('ann.late', -HOUR) }, 3, true],
    [{ correlation: lateId('ann.late', HOUR) }, 62, true],
    [{ correlation: lateId('ann.late', 2 ** 60) }, usual, true],
    [{ correlation: lateId('ann.late'), ttl: HOUR }, 60, true],
    [{ correlation: lateId('ann.late'), delay: HOUR }, usual, true],
    [{ correlation: lateId('ann.replies') }, usual, false],
  ]) {
    await bob.send('ann.late', 'x', options)
    assert.equal(isRouted(items().at(-1)), routed)
    const ttl = await findTtl('ann.late')
    assert.ok(Math.abs(ttl - minutes) <= 2, `${ttl} minutes instead of ${minutes}`)
  }
  await ann.setMailbox('ann.late', { ttl: 10 * MINUTE })
  await bob.send('ann.late', 'x', { correlation: lateId('ann.late', HOUR) })
  assert.ok((await findTtl('ann.late')) <= 11)
  assert.deepEqual(bob.troubles, [])
})
