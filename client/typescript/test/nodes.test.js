import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, connect as dial } from 'node:net'
import { test } from 'node:test'
import { Cluster, edit, range, take, until } from './cluster.js'

/** Returns the addresses in the `[nodes]` of a file, by name. */
const nodesIn = (path) =>
  Object.fromEntries([...readFileSync(path, 'utf8').matchAll(/^"(.+)" = "(.+)"$/gm)].map((m) => m.slice(1)))

/** Returns a TCP load balancer that passes each connection on to the address that `pick` returns. */
async function balancer(t, pick) {
  const server = createServer({ noDelay: true }, (client) => {
    const [host, port] = pick().split(':')
    const node = dial({ host, port, noDelay: true })
    for (const socket of [client, node]) socket.on('error', () => client.destroy())
    client.pipe(node).pipe(client)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  return `127.0.0.1:${server.address().port}`
}

// The new nodes share the port of n1 on other loopback addresses.
test('clients follow while every node is replaced', { skip: process.platform !== 'linux' }, async (t) => {
  const cluster = await Cluster.start(3)
  t.after(() => cluster.end())
  const first = nodesIn(cluster.context)
  const old = cluster.otherContext((text) => text)
  const saved = (as) => cluster.path(`c/id/${as}/nodes.toml`)
  const address = await balancer(t, () => Object.values(nodesIn(cluster.context)).at(-1))
  const byAddress = cluster.otherContext((text) => text.replace(/\[nodes].*/s, `address = "${address}"\n`))

  const bob = await cluster.client('bob', { context: byAddress })
  await bob.ensureMailbox('box')
  const ann = await cluster.client('ann', { context: old })
  assert.ok(!existsSync(saved('ann')), 'the context has all nodes')
  // Only the cluster's own address accepts any node. It does not accept a node of another cluster.
  const withNodes = (text, nodes) => text.replace(/\[nodes].*/s, nodes)
  await cluster.expectOtherNode(cluster.otherContext((text) => withNodes(text, `[nodes]\nn1 = "${address}"\n`)))
  const foreign = (text) => withNodes(text, `address = "${address}"\n`).replace(/[0-9a-f]{32}/, '1'.repeat(32))
  await assert.rejects(cluster.client('eve', { context: cluster.otherContext(foreign) }), { code: 'unauthenticated' })

  // This client is idle all the time. It learns of the new nodes only from its timer.
  const timers = t.mock.method(globalThis, 'setInterval')
  const idle = await cluster.client('ida', { context: old })
  const tenMinutesPass = timers.mock.calls.find((call) => call.arguments[1] === 600_000).arguments[0]
  timers.mock.restore()

  let [sent, sending] = [0, true]
  const sender = (async () => {
    for (; sending; sent++) await ann.send('box', `${sent}`).then(() => new Promise((wake) => setTimeout(wake, 50)))
  })()
  for (const n of [4, 5, 6]) {
    const add = `node add n${n}=${first.n1.replace('127.0.0.1', `127.0.0.${n}`)}`
    await cluster.go(`${add} --no-wait`)
    await cluster.startNode(`n${n}`)
    await cluster.go(add)
  }
  await until(() => tenMinutesPass().then(() => existsSync(saved('ida')) && nodesIn(saved('ida')).n6))
  for (const node of ['n1', 'n2', 'n3']) {
    await cluster.go(`node rm ${node}`)
    await cluster.kill(node)
  }
  sending = false
  await sender
  await idle.send('box', `${sent}`)
  assert.deepEqual(await take(bob, 'box', sent + 1), range(sent + 1).map(String))

  // The removed nodes are forgotten, and Go reads the same file.
  const present = nodesIn(cluster.context)
  assert.deepEqual(Object.keys(present), ['n4', 'n5', 'n6'])
  await until(() => tenMinutesPass().then(() => Object.keys(nodesIn(saved('ida'))).length === 3))
  await idle.close()
  const written = readFileSync(saved('ida'), 'utf8')
  assert.deepEqual(nodesIn(saved('ida')), present)
  await cluster.go(`--context ${old} --as ida send box go`)
  await cluster.go(`--context ${byAddress} --as eve send box go`)
  assert.equal(readFileSync(saved('eve'), 'utf8'), written)

  // A restarted client uses the file, unless that belongs to another cluster.
  const restarted = await cluster.client('eve', { context: old })
  await restarted.send('box', 'js')
  assert.deepEqual(await take(bob, 'box', 3), ['go', 'go', 'js'])
  writeFileSync(saved('eve'), written.replace(/[0-9a-f]{32}/, '1'.repeat(32)))
  await assert.rejects(cluster.client('eve', { context: old, timeout: 300 }), { code: 'unreachable' })
})

test('a running client finds its mailboxes after a restore with more groups', async (t) => {
  const cluster = await Cluster.start()
  t.after(() => cluster.end())
  const bob = await cluster.client('bob')
  const boxes = range(12).map((i) => `box.${i}`)
  for (const box of boxes) await bob.ensureMailbox(box)
  await cluster.backUp()
  const [{ signer }] = await cluster.json('backup status')
  await cluster.kill('n1')
  await cluster.go(
    `backup restore --from ${cluster.path('vault')} --signer ${signer} --expect 0 ` +
      '--key a.key --ca c/ca --out r --nodes 3 --port 0 --groups 4',
  )
  await cluster.startNodes('r')
  await cluster.go('--context r/context.toml backup open --yes')
  const address = nodesIn(cluster.path('r/context.toml')).n2
  edit(cluster.context, (text) => text.replace(/\[nodes].*/s, `address = "${address}"\n`))

  await Promise.all(boxes.map((box) => bob.send(box, box)))
  for (const box of boxes) assert.deepEqual(await take(bob, box), [box])
})
