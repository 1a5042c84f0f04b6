// A sender that keeps running while a mailbox or its own key changes.
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { after, test } from 'node:test'
import { Nodes } from '../dist/client/conn/nodes.js'
import { DAY, MINUTE } from '../dist/internal/time.js'
import { Cluster, counts } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
await cluster.identity('ann')
await cluster.go('--as ann mailbox create ann.in')
const sam = await cluster.client('sam')
const receive = () => cluster.go('--as ann recv ann.in --wait 30s')

function replace(name) {
  rmSync(cluster.path(`c/id/${name}`), { recursive: true })
  return cluster.go(`id new ${name} --replace --yes`)
}

test('a running sender follows a longer TTL and a replaced owner', async () => {
  for (const days of [14, 30]) {
    await cluster.go(`--as ann mailbox set ann.in ttl=${days}d`)
    await sam.send('ann.in', 'x')
    const [{ items }] = await cluster.json('--as ann peek ann.in')
    assert.equal(Math.round((Date.parse(items[0].expires_at) - Date.now()) / DAY), days)
    await receive()
  }
  await replace('ann')
  await sam.send('ann.in', 'after')
  assert.match(await receive(), /^after/)
})

test("a running publisher follows a subscriber's replaced key", async () => {
  await cluster.go('--as ann mailbox create ann.other')
  await sam.publish('ann.>', 'before')
  await receive()
  await replace('ann')
  await sam.send('ann.other', 'This brings the new statements.')
  await sam.publish('ann.>', 'after', { requireAll: true })
  assert.match(await receive(), /^after/)
})

test('a replaced key sends until its overlap ends', async (t) => {
  const earlier = cluster.host('sam', 'earlier')
  await cluster.go('--as sam id rekey --yes')
  const outdated = await cluster.client(earlier)
  await outdated.send('ann.in', 'in time')
  assert.match(await receive(), /^in time/)

  t.mock.method(Nodes.prototype, 'noteTime', () => {}) // The cluster's clock seems to move too.
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + DAY + MINUTE })
  await assert.rejects(outdated.send('ann.in', 'late'), { code: 'key_changed' })
  t.mock.timers.reset()
  assert.deepEqual(await counts(await cluster.client('ann'), 'ann.in'), {})
})
