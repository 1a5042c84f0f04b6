import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { test } from 'node:test'
import { Connection } from '../dist/client/conn/connection.js'
import { encodeFrame, encodeMessage, MESSAGES } from '../dist/wire/index.js'

/** Returns a subscribed connection that has just read a pong, and a function that returns the time to its next ping. */
function afterPong(t, options) {
  t.mock.timers.enable({ apis: ['setInterval'] })
  let pinged = false
  const socket = Object.assign(new EventEmitter(), {
    getPeerX509Certificate: () => ({ subjectAltName: 'URI:spiffe://client.c/node/n1' }),
    write: (frame) => (pinged ||= frame[4] === MESSAGES.ping[0]),
  })
  const connection = new Connection(socket, { node: 'n1' }, { cluster: 'c', signal: new AbortController().signal })
  connection.hello = { limits: { idle_millis: 0 } }
  socket.emit('secureConnect')
  connection.subscribe('slot_map', {}, assert.fail, assert.fail) // The type of the request does not matter here.
  const payload = encodeMessage('pong', { time_millis: 0n, options })
  socket.emit('data', encodeFrame({ type: MESSAGES.pong[0], request_id: 99, payload }))
  const untilPing = () => {
    let millis = 0
    for (; !pinged && millis < 60_000; millis += 500) t.mock.timers.tick(500)
    return millis
  }
  return { connection, socket, untilPing }
}

const interval = (hex) => [{ tag: 1, value: Buffer.from(hex, 'hex') }]

for (const [name, options, millis] of [
  ['missing', [], 2000],
  ['ten seconds', interval('00002710'), 10_000],
  ['too short', interval('00000001'), 2000],
  ['too long', interval('ffffffff'), 30_000],
  ['malformed', interval('0000271000'), 2000],
])
  test(`a subscriber pings after ${millis} ms if the node's interval is ${name}`, (t) => {
    assert.equal(afterPong(t, options).untilPing(), millis)
  })

test("the node's interval does not apply while a request waits for its reply", (t) => {
  const { connection, untilPing } = afterPong(t, interval('00002710'))
  void connection.request('slot_map', {})
  assert.equal(untilPing(), 2000)
})

test("the node's interval expires if other traffic prevents pings for a minute", (t) => {
  const { socket, untilPing } = afterPong(t, interval('00002710'))
  const payload = encodeMessage('ping', {})
  for (let millis = 0; millis < 59_500; millis += 500) {
    t.mock.timers.tick(500)
    if (millis % 5000 === 4000) socket.emit('data', encodeFrame({ type: MESSAGES.ping[0], request_id: 98, payload }))
  }
  assert.equal(untilPing(), 2000)
})
