import assert from 'node:assert/strict'
import dns from 'node:dns'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { test } from 'node:test'
import { Nodes } from '../dist/client/conn/nodes.js'

/** Returns the nodes of a client whose only node is a server that closes every connection. */
async function withClosingServer(t, host) {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const life = new AbortController()
  t.after(() => life.abort())
  t.after(() => server.close())
  const context = { nodes: new Map([['n1', `${host}:${server.address().port}`]]) }
  const how = { credentials: { ends: Infinity }, signal: life.signal }
  return { server, nodes: new Nodes(context, how, { nodes: [] }, () => {}) }
}

for (const [seconds, message] of [
  [20, /the TLS handshake with node.test:\d+ failed/],
  [30, /the DNS lookup of node.test:\d+ timed out.*name servers/],
])
  test(`the error names the step that fails after a lookup of ${seconds} s`, async (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] })
    const lookup = t.mock.method(dns, 'lookup', dns.lookup)
    const { nodes } = await withClosingServer(t, 'node.test')
    const asked = new Promise((resolve) => lookup.mock.mockImplementation((...args) => resolve(args[2])))
    const failed = assert.rejects(nodes.connect('n1'), { code: 'unreachable', retryable: true, message })
    const answer = await asked
    assert.match(nodes.blameDial(['n1']).message, /DNS lookup/)
    for (let i = 0; i < 2 * seconds; i++) t.mock.timers.tick(500)
    answer(null, [{ address: '127.0.0.1', family: 4 }])
    await failed
  })

test('a busy client backs off while a node closes its connections', async (t) => {
  const { server, nodes } = await withClosingServer(t, '127.0.0.1')
  let [now, dials] = [0, 0]
  t.mock.method(performance, 'now', () => now)
  server.on('connection', () => dials++)
  for (; now < 20_000; now += 100) await assert.rejects(nodes.connect('n1'), { code: 'unreachable' })
  assert.ok(dials >= 5 && dials <= 24, `${dials} dials in 20 s`)
})
