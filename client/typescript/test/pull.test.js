// Replies to a pull that come in parts, from a node that the test plays.
import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { test } from 'node:test'
import { Connection } from '../dist/client/conn/connection.js'
import { receive } from '../dist/client/recv/pull.js'
import { PULL_PARTS_MAX } from '../dist/internal/limits.js'
import { decodeMessage, encodeFrame, encodeMessage, MESSAGES, OPTION, option } from '../dist/wire/index.js'
import { range } from './cluster.js'

const mailbox = { slot: 1, id: Buffer.alloc(16, 1) }
const id = Buffer.alloc(16, 2)
const header = { type: 1, flags: 0, epoch: 1, not_after_minutes: 1, session: id, id, options: [] }
const item = { whole: true, stored_millis: 0n, birth: Buffer.alloc(16), header, sealed: Buffer.alloc(64), options: [] }
const lease = { mailbox, lease: Buffer.alloc(8, 1), lease_millis: 1000, sessions: [{ id, init: Buffer.alloc(0) }] }
const delivery = (seq) => ({ ...lease, producers: [], items: [{ ...item, seq: BigInt(seq) }], options: [] })
const last = (seq) => ['deliver', delivery(seq)]
const part = (...seqs) => ['deliver_many', { returned: 0, waiting: 0, probe: 0, deliveries: seqs.map(delivery) }]

/** Returns the sequence numbers that one receive gets. Each pull is answered with the frames of the next reply. */
const receiveFrom = (t, ...replies) => receiveAs(t, true, replies)

async function receiveAs(t, quick, replies) {
  const life = new AbortController()
  t.after(() => life.abort())
  const socket = Object.assign(new EventEmitter(), {
    getPeerX509Certificate: () => ({ subjectAltName: 'URI:spiffe://client.c/node/n1' }),
    destroy() {},
    write(frame) {
      const request = decodeMessage(frame[4], frame.subarray(9))
      if (request.name !== 'pull') return
      assert.equal(Boolean(option(request.fields.options, OPTION.pull.parts)), quick)
      const request_id = frame.readUInt32BE(5)
      for (const [name, fields] of replies.shift()) {
        const reply = encodeFrame({ type: MESSAGES[name][0], request_id, payload: encodeMessage(name, fields) })
        setImmediate(() => socket.emit('data', reply))
      }
    },
  })
  const connection = new Connection(socket, { node: 'n1' }, { cluster: 'c', signal: life.signal })
  connection.hello = { limits: { batch_items: 1024, wait_millis: 0 } }
  socket.emit('secureConnect')
  const inbox = {
    box: { core: { nodes: connection, routes: { ask: (_, ...request) => connection.request(...request) } } },
    prepare: () => ({ known: { ref: mailbox }, epochs: { epoch_low: 1, epoch_high: 1 } }),
    pulledAt: quick ? Infinity : performance.now() - 1000,
    take: (d) => d.items,
    open: (item) => Number(item.seq),
    failed: (e) => e,
  }
  const got = await receive(inbox, { asks: [] }, Buffer.alloc(16), life.signal, { max: 100 })
  return got.map(({ message }) => message)
}

const numbers = range(PULL_PARTS_MAX).map((n) => n + 1)
const mostParts = numbers.map((n) => part(n))

test('a receive returns the messages of all parts in order', async (t) => {
  assert.deepEqual(await receiveFrom(t, [...mostParts, last(99)]), [...numbers, 99])
})

test('the parts of a reply that fails are dropped', async (t) => {
  const unset = { min_version: 0, max_version: 0, retry_after_millis: 0, time_minutes: 0, detail: '' }
  const unavailable = ['failure', { ...unset, code: 12, leader: { node: '', address: '' } }]
  assert.deepEqual(await receiveFrom(t, [part(1), unavailable], [part(1), last(2)]), [1, 2])
})

test('a slow receiver asks for no parts', async (t) => {
  assert.deepEqual(await receiveAs(t, false, [[last(1)]]), [1])
})

test('invalid parts fail the receive', async (t) => {
  for (const parts of [[...mostParts, part(98)], [part()], [part(1, 2)]])
    await assert.rejects(receiveFrom(t, [...parts, last(99)]), /unexpected reply deliver_many/)
})
