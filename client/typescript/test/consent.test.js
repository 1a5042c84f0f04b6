// What moves a pin, and what makes one. The cluster has no organisation at first.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { PublishError } from 'sealmq'
import { PATIENCE } from '../dist/client/files/lock.js'
import { Cluster, edit, next } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
await cluster.go('org withdraw * >')
for (const name of ['org.key', 'org.pem', 'signed']) rmSync(cluster.path(`c/ca/${name}`), { recursive: true })
const file = (name) => cluster.path(`c/id/${name}`)
const keyOf = async (name) => (await cluster.go(`--as ${name} id show --key`)).trim()
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
for (const name of ['news.bob', 'ann.jobs', 'ann.titled']) await bob.ensureMailbox(name)
await ann.ensureMailbox('ann')
cluster.host('ann', 'far')
renameSync(file('far'), cluster.path('far'))
const newHost = (as) => cluster.client(cluster.host('ann', as))

/** Writes the pins as version 0.3.0 leaves them. */
function writeUnmarkedPin(host, key) {
  const text = `version = 1\n[pin.bob]\nkey = "${key}"\nfirst_seen = "${new Date().toISOString()}"\n`
  writeFileSync(file(`${host}/pins.toml`), text, { mode: 0o600 })
}

test('without an organisation, a named subscriber is a first contact with a warning', async () => {
  await ann.publish('news.*', 'x', { allowOwners: ['bob'] })
  assert.match(ann.troubles.join(), /"bob" .* is a first contact/)
})

test('with one, it needs a signed name or an earlier pin', async () => {
  await (await cluster.client('cat')).ensureMailbox('news.cat')
  const key = await keyOf('cat')
  renameSync(file('cat/identity.key'), cluster.path('cat.key')) // so that it is not signed
  await cluster.go('org init --offline')
  await cluster.go('renew')
  const client = await newHost('publisher')
  const publish = () => client.publish('news.*', 'x', { allowOwners: ['bob', 'cat'] })
  for (const e of [await publish().catch((e) => e), await publish().catch((e) => e)]) {
    assert.ok(e instanceof PublishError)
    assert.deepEqual([e.code, e.results.map((r) => !!r.sent), e.skipped], ['key_changed', [true, false], []])
  }
  await client.pins.add('cat', key)
  await publish()
})

test("another owner under the client's own name needs a title", async () => {
  await cluster.go('org title bob ann.titled')
  await assert.rejects(ann.send('ann.jobs', 'x'), /key_changed: .*"bob" owns it without a title/)
  await ann.send('ann.titled', 'x')
})

test('a reply reaches such an owner, and gives the mailbox to nobody', async () => {
  await bob.ensureMailbox('ann.replies.bob')
  await bob.send('ann', 'x', { replyTo: 'ann.replies.bob' })
  const request = await next(ann, 'ann')
  await request.ack()
  await request.reply('first')
  await assert.rejects(ann.send('ann.replies.bob', 'x'), /only for replies/)
  await request.reply('second')
  await ann.publish('ann.replies.*', 'x', { allowOwners: ['bob'] })
  await ann.send('ann.replies.bob', 'the owner was named')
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
  await cluster.go('org title ann ann')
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
  for (const host of ['ann', 'far', 'added', 'added-by-go']) {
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
