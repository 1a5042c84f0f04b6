// What moves a pin, and what makes one. The cluster has no organisation at first.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { Connection } from '../dist/client/conn/connection.js'
import { Credentials } from '../dist/client/conn/credentials.js'
import { PATIENCE } from '../dist/client/files/lock.js'
import { Cluster, counts, edit, next, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
await cluster.go('org withdraw * >')
for (const name of ['org.key', 'org.pem', 'signed']) rmSync(cluster.path(`c/ca/${name}`), { recursive: true })
const file = (name) => cluster.path(`c/id/${name}`)
const keyOf = async (name) => (await cluster.go(`--as ${name} id show --key`)).trim()
for (const name of ['ann', 'bob']) await cluster.identity(name)
cluster.host('ann', 'far')
renameSync(file('far'), cluster.path('far'))
const newHost = (as) => cluster.client(cluster.host('ann', as))

/** Writes the pins as version 0.3.0 leaves them. */
function writeUnmarkedPin(host, key) {
  const text = `version = 1\n[pin.bob]\nkey = "${key}"\nfirst_seen = "${new Date().toISOString()}"\n`
  writeFileSync(file(`${host}/pins.toml`), text, { mode: 0o600 })
}

let ann, bob
test('a client without an organisation says what to do, and later fetches its renewal', async () => {
  const refusal = { code: 'config', hint: /sealmq org init/ }
  await assert.rejects(newHost('ann-early'), refusal)
  const lazy = await cluster.client(cluster.host('bob', 'bob-early'), { lazy: true })
  await assert.rejects(
    lazy.ensureMailbox('early').then(() => lazy.receive('early')),
    refusal,
  )
  await until(() => lazy.health().error?.code === 'config')
  await cluster.unfinished('org init')
  for (const title of ['bob ann.titled', 'bob early', 'ann ann']) await cluster.go(`org title ${title}`)
  await cluster.go('org init')
  await lazy.ensureMailbox('early')
  assert.deepEqual(await lazy.receive('early'), [])
  ann = await cluster.client('ann-early')
  bob = await cluster.client('bob')
  await bob.ensureMailbox('ann.titled')
  await ann.ensureMailbox('ann')
  await ann.send('ann.titled', 'x')
})

test('before the move to signed names is finished, a refused message uses no attempt', async (t) => {
  await bob.ensureMailbox('bob.early')
  await cluster.go('org title bob bob.early')
  await ann.send('bob.early', 'x')
  const { get } = Object.getOwnPropertyDescriptor(Credentials.prototype, 'membership')
  t.mock.getter(Credentials.prototype, 'membership', function () {
    return { ...get.call(this), enforced: 0 }
  })
  const { request } = Connection.prototype
  t.mock.method(Connection.prototype, 'request', async function (name, ...rest) {
    const reply = await request.call(this, name, ...rest)
    return name === 'statement_list' ? { ...reply, statements: [] } : reply
  })
  const early = await cluster.client(cluster.host('bob', 'bob-unmoved'))
  await assert.rejects(early.receive('bob.early'), { code: 'key_changed', hint: /sealmq org init/ })
  await until(async () => (await counts(bob, 'bob.early')).delayed === 1)
  for await (const stored of bob.peek('bob.early')) assert.equal(stored.failures, 0)
})

test('an ack waits for the pin of its sender', { skip: process.platform !== 'linux' }, async (t) => {
  const client = await newHost('locked')
  await bob.send('ann', 'x')
  const m = await next(client, 'ann')
  const holder = spawn('flock', [file('locked/pins.toml.lock'), 'sh', '-c', 'echo held; cat'])
  const before = { ...PATIENCE }
  t.after(() => holder.stdin.end())
  await once(holder.stdout, 'data')
  Object.assign(PATIENCE, { usual: 50, optional: 50 })
  await assert.rejects(m.ack(), /holds the lock/).finally(() => Object.assign(PATIENCE, before))
  await Promise.all([m.ack(), setTimeout(100).then(() => holder.stdin.end())])
  assert.match(readFileSync(file('locked/pins.toml'), 'utf8'), /pin\."bob"/)
})

test('the organisation moves neither an older pin nor an added one, in both languages', async () => {
  await bob.send('ann', 'from the old key')
  const key = await keyOf('bob')
  renameSync(cluster.path('far'), file('far'))
  for (const host of ['far', cluster.host('ann', 'later')]) writeUnmarkedPin(host, key)
  await cluster.client('far') // It fetches its first organisation.
  await (await newHost('added')).pins.add('bob', key)
  await cluster.go(`--as ${cluster.host('ann', 'added-by-go')} trust add bob ${key}`)
  await cluster.go('id new bob --replace --dir other --ca c/ca --yes')
  renameSync(cluster.path('other/bob'), file('bob2'))
  await cluster.go('--as bob2 mailbox reclaim --yes')

  await assert.rejects(cluster.go('--as added send ann.titled x'), /trust accept bob/)
  for (const host of ['far', 'added', 'added-by-go']) {
    const client = await cluster.client(host)
    await assert.rejects(client.send('ann.titled', 'x'), /trust accept bob/, host)
    await client.pins.accept('bob', (await client.pins.list())[0].offered[0])
    await client.send('ann.titled', 'x')
  }
  for (const host of ['later', 'locked']) await (await cluster.client(host)).send('ann.titled', 'x')
})

test('a pin without marks may be an acceptance', async () => {
  writeUnmarkedPin(cluster.host('ann', 'accepted'), await keyOf('bob2'))
  await assert.rejects((await cluster.client('accepted')).receive('ann'), /allow-earlier bob/)
})

test('a blocked sender is not shown as signed', async () => {
  await (await cluster.client('dan')).send('ann', 'x')
  await cluster.go('block dan')
  const m = await next(await newHost('reader'), 'ann')
  assert.deepEqual([m.sender, m.signed], ['dan', false])
})

test('a certificate and its key may begin with a byte order mark', async () => {
  cluster.host('ann', 'edited')
  for (const name of ['client.crt', 'client.key']) edit(file(`edited/${name}`), (text) => `\ufeff${text}`)
  await cluster.client('edited')
})
