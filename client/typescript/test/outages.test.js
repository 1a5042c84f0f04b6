import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { connect } from 'sealmq'
import { Cluster, counts, next, range, take, until } from './cluster.js'

test('a leader is killed under load, and the next one hangs: each message is stored once, in order', async (t) => {
  const cluster = await Cluster.start(3)
  t.after(() => cluster.end())
  const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
  await bob.ensureMailbox('box')
  const bySeq = new Map()
  const stop = new AbortController()
  const working = bob.work('box', (m) => bySeq.set(m.seq, m.json()), { concurrency: 4, signal: stop.signal })
  let [sent, sending] = [0, true]
  const senders = range(20).map(async (i) => {
    for (; sending; await setTimeout(i))
      await ann.send('box', `${sent++}`, { timeout: Infinity, key: i % 2 ? `${sent}` : undefined })
  })
  const progress = (goal = sent + 100) => until(() => bySeq.size >= goal)

  await progress()
  const killed = await cluster.leader()
  await Promise.all([once(ann, 'disconnect'), cluster.kill(killed)])
  await progress()
  await cluster.startNode(killed)
  cluster.nodes.get(await cluster.leader()).kill('SIGSTOP')
  await progress()
  sending = false
  await Promise.all(senders)
  await until(async () => !Object.keys(await counts(bob, 'box')).length)
  stop.abort()
  await working
  assert.deepEqual(
    [...bySeq].sort(([a], [b]) => Number(a - b)).map(([, n]) => n),
    range(sent),
  )

  for (const node of cluster.nodes.keys()) await cluster.kill(node)
  await assert.rejects(ann.send('other', 'x', { timeout: 200 }), { outcome: 'definite', retryable: true })
  await assert.rejects(cluster.client('ann', { timeout: 200 }), { code: 'unreachable' })
})

test('clients go on after a restore that undoes a rekey, with numbers above 2^53', async (t) => {
  const cluster = await Cluster.start()
  t.after(() => cluster.end())
  await (await cluster.client('bob')).ensureMailbox('box')
  await cluster.go('--as bob mailbox set box life=100d')
  await cluster.go('--as bob mailbox create labelled')
  await cluster.go('--as bob mailbox label labelled team=billing')
  await cluster.identity('ann')
  for (const box of ['box', 'labelled']) await cluster.go(`--as ann send ${box} saved`)
  await cluster.backUp()
  await cluster.go('--as bob id rekey --yes')
  const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
  await ann.send('box', 'lost')
  assert.deepEqual(await take(bob, 'box', 2), ['saved', 'lost'])

  await cluster.restore()

  // Nothing is sealed to the key that bob has replaced.
  const restored = once(ann, 'restore')
  await until(() => ann.send('box', 'x', { timeout: 300 }).then(assert.fail, (e) => e.code === 'no_key'))
  assert.equal((await restored)[0].incarnation, ann.incarnation)
  // A host that lacks the epoch keys leaves the keyring in the cluster for the saved former key.
  rmSync(cluster.path('c/id/bob/keyring'), { recursive: true })
  await cluster.go('id pack bob --out bob.creds')
  const saved = readdirSync(cluster.path('c/id/bob')).find((name) => name.startsWith('identity.former-'))
  rmSync(cluster.path(`c/id/bob/${saved}`))
  await assert.rejects((await cluster.client('bob')).receive('box'), { code: 'no_key', message: /former key/ })
  // A credentials file has that key, and needs no other state.
  const packed = await connect({ credentialsText: readFileSync(cluster.path('bob.creds'), 'utf8') })
  assert.deepEqual(await take(packed, 'labelled').finally(() => packed.close()), ['saved'])
  assert.match(await cluster.go('--as bob mailbox label labelled'), /billing/)
  assert.deepEqual(await take(bob, 'box'), ['saved'])
  assert.doesNotMatch(await cluster.go('--as bob mailbox show box'), /has not signed/)
  await ann.send('box', 'after')
  assert.deepEqual(await take(bob, 'box'), ['after'])

  const sent = await Promise.all(['a', 'b'].map((text) => bob.send('box', text)))
  const m = await next(bob, 'box')
  await m.ack()
  const [inGo] = await cluster.json('--as bob recv box')
  assert.ok(m.seq > 2n ** 53n)
  assert.deepEqual(
    [JSON.parse(JSON.stringify(m)).seq, inGo.seq],
    sent.map(({ seq }) => `${seq}`),
  )
  assert.deepEqual(await counts(bob, 'box'), {})
})

test('a thawed client does not trust the connections that it had before the freeze', async (t) => {
  const cluster = await Cluster.start()
  t.after(() => cluster.end())
  const relay = await cluster.relay(t)
  const ann = await cluster.client('ann', { context: relay.context })
  await ann.ensureMailbox('box')
  const got = []
  const stop = new AbortController()
  const working = ann.work('box', (m) => got.push(m.text()), { signal: stop.signal })
  const now = performance.now.bind(performance)
  let frozenFor = 0
  t.mock.method(performance, 'now', () => now() + frozenFor)
  // A send or a timer may be the first thing that runs after a freeze.
  for (const pause of [0, 0, 600]) {
    relay.mute()
    frozenFor += 65_000
    if (pause) await setTimeout(pause)
    await ann.send('box', `${frozenFor}`, { timeout: 3000 })
    await until(() => got.includes(`${frozenFor}`))
  }
  stop.abort()
  await working
})
