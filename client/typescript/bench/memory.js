// Sends and receives a million messages of 1 KiB or one body of 1 GiB, and prints the use of memory as JSON.
//
//   node --expose-gc memory.js messages|body
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { connect } from '../dist/client/index.js'
import { next, range, until } from '../test/cluster.js'
import { startServers } from './sealmq.js'
import { watchTurns } from './turns.js'

const MiB = 1 << 20
const context = await startServers()
const [sender, owner] = [await connect({ context, as: 'sender' }), await connect({ context, as: 'owner' })]
const [live, turns] = [[], watchTurns()]

async function sample() {
  for (const _ of range(2)) await setTimeout(10, globalThis.gc())
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  live.push((heapUsed + arrayBuffers) / MiB)
}

async function messages() {
  const [stream, body] = [sender.sender('rates'), randomBytes(1024)]
  let [sent, received] = [0, 0]
  owner.work('rates', () => received++)
  for (const _ of range(5)) {
    do await stream.write(body)
    while (++sent % 200_000)
    await stream.flush()
    await until(() => received >= sent)
    await sample()
  }
}

/** The fifths are those of the upload and the download together. */
async function body() {
  const part = randomBytes(MiB)
  const twice = Buffer.concat([part, part])
  let bytes = 0
  const count = (n) => {
    bytes += n
    return bytes * 5 >= (live.length + 1) * 2048 * MiB && sample()
  }
  async function* parts() {
    for (const _ of range(1024)) {
      yield part
      await count(MiB)
    }
  }
  await sender.sendStream('rates', parts())
  for await (const got of (await next(owner, 'rates', { large: true })).stream()) {
    for (let at = 0; at < got.length; at += MiB) {
      const [piece, from] = [got.subarray(at, at + MiB), bytes % MiB]
      assert.ok(piece.equals(twice.subarray(from, from + piece.length)))
      await count(piece.length)
    }
  }
  assert.equal(bytes, 2048 * MiB)
}

await { messages, body }[process.argv[2]]()
console.log(JSON.stringify({ live, peak: process.resourceUsage().maxRSS / 1024, ...turns() }))
process.exit()
