import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { Cluster, counts, range, until } from './cluster.js'

// The soak runs before the test runner is loaded, which would track every promise and double its cost.
const TOTAL = 100_000
const cluster = await Cluster.start()
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
await bob.ensureMailbox('box')

const { signal } = new AbortController()
let [sent, received, misplaced] = [0, 0, 0]
const working = bob.work('box', (m) => (misplaced += m.body.readUInt32BE() !== received++), { signal, credit: 2048 })
const [sender, body, memory] = [ann.sender('box'), Buffer.alloc(200), []]
while (sent < TOTAL) {
  do {
    body.writeUInt32BE(sent)
    await sender.write(body, { signal, timeout: Infinity })
  } while (++sent % (TOTAL / 5))
  await sender.flush()
  await until(async () => received >= sent && !(await counts(bob, 'box')).leased)
  for (const _ of range(2)) await setTimeout(10, gc())
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  memory.push(heapUsed + arrayBuffers)
}
const left = await counts(bob, 'box')
await Promise.all([cluster.end(), working])

const { test } = await import('node:test')
test('100,000 messages, in order and with flat memory', (t) => {
  t.diagnostic(`KiB after each fifth: ${memory.map((bytes) => bytes >> 10)}`)
  assert.deepEqual([received, misplaced, left, ann.troubles, bob.troubles], [TOTAL, 0, {}, [], []])
  assert.ok(memory.at(-1) - memory[0] < 1.5e6, 'even 20 bytes of each message would show')
})
