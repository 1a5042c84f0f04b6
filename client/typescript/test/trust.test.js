// Pins, keys and certificates, in directories that Go programs use too.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { connect } from 'sealmq'
import { tryLock } from '../dist/client/files/lock.js'
import { Clocks } from '../dist/client/keys/clocks.js'
import { parseKeyring } from '../dist/client/keys/keyring.js'
import { DAY } from '../dist/internal/time.js'
import { Cluster, counts, next, program, range, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const file = (name) => cluster.path(`c/id/${name}`)
const keyOf = async (name) => (await cluster.go(`--as ${name} id show --key`)).trim()
const ann = await cluster.client('ann')

/** A new service with a mailbox of its name. */
async function service(name, options) {
  const client = await cluster.client(name, options)
  await client.ensureMailbox(name)
  return client
}

test('an ack pins a sender, and what Go does to the pins counts while the client runs', async () => {
  const bob = await service('bob')
  await ann.send('bob', '1')
  await (await next(bob, 'bob')).release()
  const m = await next(bob, 'bob')
  assert.equal(m.trust, 'new')
  await m.ack()
  await ann.send('bob', '2')
  assert.equal((await cluster.json('--as bob recv bob'))[0].trust, 'pinned')
  await cluster.go('--as bob trust block ann')
  await ann.send('bob', '3')
  await until(() =>
    bob.receive('bob').then(
      ([m]) => m.release(),
      (e) => /key_changed.*is blocked/.test(e),
    ),
  )
  assert.deepEqual(await counts(bob, 'bob'), { delayed: 1 })
})

test('only known names, and a refused key that Go accepts', async () => {
  await service('cat')
  const strict = await cluster.client('strict', { knownOnly: true })
  await assert.rejects(strict.send('cat', 'x'), /key_changed.*is not pinned/)
  await cluster.go('--as strict trust set mode=known')
  await assert.rejects((await cluster.client('strict')).send('cat', 'x'), /is not pinned/)
  await cluster.go(`--as strict trust add cat ${await keyOf('ann')}`)
  await assert.rejects(strict.send('cat', 'x'), /has changed.*trust accept cat/)
  await cluster.go('--as strict trust accept cat --yes')
  await strict.send('cat', 'x')
})

test("a name under another's certificate, and a reply to another's mailbox", async () => {
  const [dan, eve] = [await service('dan'), await cluster.client('eve')]
  cpSync(file('ann/identity.key'), file(`${cluster.host('eve', 'mixed')}/identity.key`))
  await (await cluster.client('mixed')).send('dan', 'x')
  await assert.rejects(dan.receive('dan'), /key_changed.*certificate of "eve"/)

  await eve.ensureMailbox('dan.answers')
  await ann.send('dan', 'question', { replyTo: 'dan.answers' })
  await assert.rejects((await next(dan, 'dan')).reply('secret'), /reply-to mailbox of a request/)
  assert.deepEqual(await counts(eve, 'dan.answers'), {})
})

test('after id rekey, pins move and what waits stays readable', async () => {
  const [old, gus] = [await service('fay'), await service('gus')]
  await gus.send('fay', 'to the old key')
  await old.send('gus', 'first', { key: 'k' })
  await take(gus, 'gus')
  await cluster.go('--as fay id rekey --yes')
  const fay = await cluster.client('fay')
  assert.deepEqual(await take(fay, 'fay'), ['to the old key'])
  assert.equal((await fay.send('gus', 'first', { key: 'k' })).duplicate, true)
  await fay.send('gus', 'new')
  await old.send('gus', 'old')
  const moved = once(gus, 'newKey')
  assert.deepEqual(
    (await gus.receive('gus', { max: 2 })).map((m) => m.trust),
    ['pinned', 'former'],
  )
  assert.ok((await cluster.go('--as gus trust ls')).includes((await moved)[1]))
  await assert.rejects(old.send('fay', 'x'), { code: 'key_changed' })
})

const onLinux = { skip: process.platform !== 'linux' }

test('a Go process waits for the locks until its timeout', onLinux, async (t) => {
  await service('hal')
  for (const [lock, words] of [
    ['pins.toml.lock', `trust add ann ${await keyOf('ann')}`],
    ['keyring/LOCK', 'mailbox create hal.2 --set keys=local'],
  ]) {
    let said = ''
    // A busy machine needs longer to get to the lock.
    for (let seconds = 1; !said.includes(lock); seconds *= 2) {
      const args = ['--context', cluster.context, ...`--as hal --timeout ${seconds}s ${words}`.split(' ')]
      const { status, stderr } = await tryLock(file(`hal/${lock}`), t.signal, () => spawnSync(program, args))
      said = `${stderr}`
      assert.ok(status > 0 && seconds < 16, said)
    }
    await cluster.go(`--as hal ${words}`)
  }
})

test('a lock is never held across turns, and a wait for one obeys the timeout', onLinux, async () => {
  await service('uma')
  const [client, lock] = [await cluster.client('tom'), file('tom/pins.toml.lock')]
  let pinned = false
  const pinning = client.pins.add('ann', await keyOf('ann')).finally(() => (pinned = true))
  for (; !pinned; await setImmediate()) assert.equal(spawnSync('flock', ['-n', lock, 'true']).status, 0)
  await pinning

  const holder = spawn('flock', [lock, 'sh', '-c', 'echo held; cat'])
  try {
    await once(holder.stdout, 'data')
    let said = ''
    for (let timeout = 1500; !said.includes(lock); timeout *= 2) {
      said = await client.send('uma', 'x', { timeout }).then(assert.fail, String)
      assert.ok(timeout < 20_000, said)
    }
    assert.equal((await client.pins.list()).length, 1)
  } finally {
    holder.stdin.end()
  }
  await client.send('uma', 'x')
})

test('both languages pin at once, and no pin is lost', async () => {
  const [clients, key] = [[await cluster.client('ivy'), await cluster.client('ivy')], await keyOf('ann')]
  await Promise.all(
    range(12).flatMap((i) => [cluster.go(`--as ivy trust add s${i} ${key}`), clients[i % 2].ensureMailbox(`ivy.${i}`)]),
  )
  await Promise.all(clients.map((client) => client.close()))
  assert.equal(readFileSync(file('ivy/pins.toml'), 'utf8').match(/^\[/gm).length, 24)
})

/** Makes clients believe that the cluster's time follows theirs. */
const shareClock = (t) => t.mock.method(Clocks, 'read', () => new Clocks(Date.now()))

test('a clock that is ahead dates no key and destroys none, and the node refuses what it dates', async (t) => {
  const owner = await cluster.client('hasty')
  const ensureAfter = async (days, name) => {
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + days * DAY })
    await owner.ensureMailbox(name).finally(() => t.mock.timers.reset())
  }
  await ensureAfter(-20, 'hasty')
  await ann.send('hasty', 'old')
  for (const days of [0, 45, 45]) await ensureAfter(days, 'hasty')
  await cluster.go('--as ann send hasty new')
  assert.deepEqual(await take(owner, 'hasty', 2), ['old', 'new'])
  assert.match(String(owner.troubles), /keys are dated by the earlier one/)
  await ensureAfter(8, 'hasty.new')
  await cluster.go('--as ann send hasty.new x')
  shareClock(t)
  await assert.rejects(ensureAfter(8, 'hasty.refused'), { code: 'clock_skew' })
})

test('the owner replaces a key record from the future', async (t) => {
  const owner = await service('early')
  await cluster.go('--as ann send early before')
  shareClock(t)
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() - DAY / 24 })
  await assert.rejects(ann.send('early', 'x'), { code: 'no_key', message: /a wrong clock/ })
  assert.deepEqual(await owner.renewKeys('early'), [{ mailbox: 'early' }])
  await ann.send('early', 'after')
  assert.deepEqual(await take(owner, 'early', 2), ['before', 'after'])
})

for (const place of ['cluster', 'local']) {
  test(`keys=${place} are renewed by racing receivers, and destroyed when nothing needs them`, async (t) => {
    shareClock(t)
    const name = `keys-${place}`
    const owner = await cluster.client(name)
    await cluster.go(`--as ${name} mailbox create ${name} --no-keys --set keys=${place}`)
    const host = (n) => (place === 'local' ? name : cluster.host(name, name + n))
    const path = file(`${name}/keyring/${(await owner.showMailbox(name)).id}.keys`)
    const epochsAfter = async (days) => {
      t.mock.timers.enable({ apis: ['Date'], now: Date.now() + days * DAY })
      await owner.ensureMailbox(name)
      t.mock.timers.reset()
      return parseKeyring(readFileSync(path)).keys.map((k) => k.key.number)
    }
    const racing = [await cluster.client(host(1)), await cluster.client(host(2))]
    assert.deepEqual(await epochsAfter(-20), [1, 2])
    await ann.send(name, 'old,')
    await Promise.all(racing.map(async (client) => (await client.receive(name))[0]?.release()))
    await cluster.go(`--as ann send ${name} new`)
    assert.deepEqual(await epochsAfter(0), [1, 2, 3, 4])
    assert.deepEqual(await epochsAfter(2), [2, 3, 4])
    assert.match(await cluster.go(`--as ${host(3)} recv ${name} --ack --follow --max 2`), /^old,\s*new/)
    assert.deepEqual(await epochsAfter(2), [3, 4])
    assert.deepEqual(
      [owner, ...racing].flatMap((client) => client.troubles),
      [],
    )
  })
}

test('retained messages keep only the keys that they need', async (t) => {
  shareClock(t)
  const owner = await cluster.client('keeper')
  const epochsAfter = async (days) => {
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + days * DAY })
    await owner.ensureMailbox('keeper', { settings: { keep: 7 * DAY } })
    t.mock.timers.reset()
    const { id } = await owner.showMailbox('keeper')
    return parseKeyring(readFileSync(file(`keeper/keyring/${id}.keys`))).keys.map((k) => k.key.number)
  }
  assert.deepEqual(await epochsAfter(-20), [1, 2])
  await ann.send('keeper', 'retained')
  await (await owner.receive('keeper', { wait: Infinity }))[0].ack()
  assert.deepEqual(await epochsAfter(0), [1, 2, 3, 4])
  assert.deepEqual(await epochsAfter(2), [2, 3, 4])
  for await (const stored of owner.replay('keeper')) assert.equal(stored.message.text(), 'retained')
})

test('a running subscription renews its keys', async (t) => {
  const jan = await cluster.client('jan')
  const now = Date.now()
  const clock = t.mock.method(Date, 'now', () => now - 20 * DAY)
  t.mock.timers.enable({ apis: ['setInterval'] })
  await jan.ensureMailbox('jan')
  const messages = jan.subscribe('jan')
  await cluster.go('--as ann send jan old')
  await (await messages.next()).value.ack()
  clock.mock.restore()
  t.mock.timers.tick(10_000)
  const path = file(`jan/keyring/${(await jan.showMailbox('jan')).id}.keys`)
  await until(() => parseKeyring(readFileSync(path)).keys[3]?.published)
  await cluster.go('--as ann send jan new')
  assert.equal((await messages.next()).value.text(), 'new')
  await messages.return()
})

test('with a passphrase, keyrings are sealed for both languages', async () => {
  await cluster.identity('kim')
  writeFileSync(cluster.path('phrase'), 'a long enough phrase\r\n', { mode: 0o600 })
  await cluster.go('--as kim id passphrase --new phrase')
  await assert.rejects(cluster.client('kim'), { code: 'config', hint: /SEALMQ_PASSPHRASE_FILE/ })
  process.env.SEALMQ_PASSPHRASE_FILE = 'a long enough phrase'
  const misplaced = await cluster.client('kim').catch((e) => e)
  delete process.env.SEALMQ_PASSPHRASE_FILE
  assert.equal(misplaced.code, 'config')
  assert.doesNotMatch(`${misplaced.stack} ${misplaced.cause}`, /long enough/)

  // The mark alone decides about keyrings, and stretching a passphrase takes seconds.
  const lee = await cluster.client('lee')
  cpSync(file('kim/keyring/SEALED'), file('lee/keyring/SEALED'))
  await cluster.go('--as lee mailbox create lee --no-keys --set keys=local')
  await lee.ensureMailbox('lee')
  assert.equal(readFileSync(file(`lee/keyring/${(await lee.showMailbox('lee')).id}.keys`))[0], 3)
  await Promise.all([ann.send('lee', '1'), ann.send('lee', '2')])
  assert.deepEqual([await cluster.go('--as lee recv lee'), await take(lee, 'lee')], ['1', ['2']])
})

test('a renewed certificate is fetched, before and after the old one ends', async (t) => {
  await cluster.go('id new max --lifetime 3d')
  const old = readFileSync(file('max/client.crt'))
  await cluster.go('renew max --lifetime 365d')
  for (const days of [2.5, 4]) {
    const as = cluster.host('max', `max${days}`)
    writeFileSync(file(`${as}/client.crt`), old)
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + days * DAY })
    const [ends] = await once(await cluster.client(as), 'certificate')
    t.mock.timers.reset()
    assert.ok(ends - Date.now() > 300 * DAY)
    assert.equal(readFileSync(file(`${as}/client.crt`), 'utf8'), readFileSync(file('max/client.crt'), 'utf8'))
  }
})

test('a subscription outlasts the certificate that it began with', async () => {
  const messages = (await service('nia')).subscribe('nia')
  await ann.send('nia', 'before')
  await (await messages.next()).value.ack()
  // Synchronously, so that the new certificate is there when the client hears of the old one's end.
  for (const words of ['block nia --yes', 'renew --offline --new-keys nia'])
    execFileSync(program, ['--context', cluster.context, ...words.split(' ')], { stdio: 'pipe' })
  await ann.send('nia', 'after')
  await (await messages.next()).value.ack()
})

test('wrong files stop it, and are left as they are', async () => {
  const as = cluster.host('ann', 'broken')
  for (const [name, want] of [
    ['pins.seen', /bad_seal.*pins.seen/],
    ['pins.toml', /config.*pins.toml:1/],
    ['identity.former', /bad_seal/],
  ]) {
    writeFileSync(file(`${as}/${name}`), '\x01rubbish', { mode: 0o600 })
    await assert.rejects(cluster.client(as), want)
    assert.equal(readFileSync(file(`${as}/${name}`), 'utf8'), '\x01rubbish')
    rmSync(file(`${as}/${name}`))
  }
  chmodSync(file(`${as}/identity.key`), 0o644)
  await assert.rejects(cluster.client(as), /config.*chmod 600/)
  await assert.rejects(connect({ context: cluster.context, as: 'nobody' }), /no identity.*service add/)
  await assert.rejects(connect(cluster.path('none.toml')), /no context.*sealmq dev/)
})

test('another node, cluster or authority is refused, and so is a blocked service', async () => {
  await cluster.expectOtherNode(cluster.otherContext((text) => text.replace('"n1"', '"n2"')))
  for (const [from, to] of [
    [/[0-9a-f]{32}/, '1'.repeat(32)],
    ['ca/client.crt', 'ca/peer.crt'],
  ]) {
    await assert.rejects(
      connect(cluster.otherContext((text) => text.replace(from, to))),
      /unauthenticated.*could not be authenticated/,
    )
  }
  const ended = assert.rejects((await service('ned')).work('ned', assert.fail), { code: 'unauthenticated' })
  await Promise.all([cluster.go('block ned --yes'), ended])
})
