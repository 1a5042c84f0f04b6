// Sending and receiving, against one real node and the Go command line.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { SendSession } from 'sealmq/envelope'
import { Routes } from '../dist/client/conn/routes.js'
import { Copies } from '../dist/client/keys/copies.js'
import { Cluster, counts, next, program, range, run, source, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]
const numbers = (n) => range(n).map(String)

let boxes = 0
/** A new mailbox of bob, with so many messages from ann. */
async function mailbox(messages = 0, settings = '') {
  const name = `box${++boxes}`
  if (settings) await cluster.go(`--as bob mailbox create ${name} ${settings}`)
  else await bob.ensureMailbox(name)
  await Promise.all(numbers(messages).map((text) => ann.send(name, text)))
  return name
}

test('from Go and to Go, signed, with headers and one key for both', async () => {
  const box = await mailbox(0, '--signed')
  await cluster.go(`--as ann send ${box} [1] --dedup-key k -H city=Zürich --content-type application/json`)
  const m = await next(bob, box)
  assert.deepEqual(
    [m.json(), m.sender, m.principal, m.contentType, m.headers],
    [[1], 'ann', 'ann', 'application/json', { city: 'Zürich' }],
  )
  await m.ack()
  assert.deepEqual(await ann.send(box, '[1]', { key: 'k' }), { id: m.id, seq: 0n, duplicate: true })
  await assert.rejects(ann.send(box, '[2]', { key: 'k' }), { code: 'id_conflict', outcome: 'definite' })

  const bodies = [0, 1 << 20, 1 << 20, 5].map((n) => randomBytes(n))
  await Promise.all(bodies.map((body) => ann.send(box, body, { headers: { a: '€' } })))
  const got = await cluster.json(`--as bob recv ${box} --ack --follow --max 4`)
  bodies.forEach((body, i) => assert.ok(got[i].body === body.toString('base64') && got[i].headers.a === '€'))
})

test('both languages send to one mailbox and receive from it at once', async () => {
  const box = await mailbox()
  const [sent, js] = [[], []]
  const go = cluster.go(`--as bob recv ${box} --ack --follow -o json`)
  let output = ''
  go.child.stdout.on('data', (text) => (output += text))
  const inGo = () =>
    output
      .split('\n')
      .slice(0, -1)
      .map((line) => atob(JSON.parse(line).body))
  const stop = new AbortController()
  const working = bob.work(box, (m) => js.push(m.text()), { signal: stop.signal, credit: 4 })
  const text = (from) => sent[sent.push(`${from}${sent.length}`) - 1]
  while (![js, inGo()].every((got) => /go/.test(got) && /js/.test(got))) {
    const fromGo = range(2).map(() => cluster.go(`--as ann send ${box} ${text('go')}`))
    await Promise.all([...fromGo, ...range(100).map(() => ann.send(box, text('js')))])
  }
  await until(() => js.length + inGo().length >= sent.length)
  stop.abort()
  go.child.kill('SIGINT')
  await Promise.all([working, go.catch(() => {})])
  assert.deepEqual([...js, ...inGo()].sort(), sent.sort())
})

test('Go gets its answer', async () => {
  const box = await mailbox()
  await ann.ensureMailbox('ann')
  const asking = cluster.go(`--as ann send ${box} ping --reply`)
  await (await next(bob, box)).reply('pong')
  assert.match(await asking, /"pong".*from bob/)
})

test('every verdict', async () => {
  const box = await mailbox(1, '--set failures=2 --set backoff=100ms')
  const dead = once(bob, 'dead')
  const attempts = []
  for (const [verdict, options] of [
    ['release'],
    ['retry'],
    ['retry', { delay: 50 }],
    ['reject', { code: 7 }],
    ['reject'],
  ]) {
    const m = await next(bob, box)
    attempts.push(m.attempt)
    await m[verdict](options)
    await m.ack() // too late
  }
  assert.deepEqual(attempts, [1, 1, 2, 3, 4])
  assert.deepEqual(await dead, [{ mailbox: box, seq: 1n }])
  const later = { delay: 3_600_000 }
  for (const [verdict, options] of [
    ['reject', { final: true }],
    ['reject', later],
    ['retry', later],
    ['release', later],
    ['ack'],
  ]) {
    await ann.send(box, verdict)
    await (await next(bob, box))[verdict](options)
  }
  assert.deepEqual(await counts(bob, box), { dead: 2, delayed: 3 })
})

test('a bad seal or a missing signature is dead at once', async (t) => {
  await bob.ensureMailbox('signed', { signed: true })
  const { seal } = SendSession.prototype
  t.mock.method(SendSession.prototype, 'seal', function (...args) {
    this.signed = false // from the second message on, the header says so too
    return seal.apply(this, args)
  })
  for (const message of [/cannot be opened/, /requires signatures/]) {
    await ann.send('signed', 'x')
    await assert.rejects(bob.receive('signed'), { code: 'bad_seal', message })
  }
  assert.deepEqual(await counts(bob, 'signed'), { dead: 2 })
})

test('a reject waits for the backoff unless it names a delay', async () => {
  const box = await mailbox(1, '--set backoff=1h --set backoff-max=1h')
  await (await next(bob, box)).reject({ delay: 0 })
  await (await next(bob, box)).reject()
  assert.deepEqual(await counts(bob, box), { delayed: 1 })
})

test('a block stops a running sender', async () => {
  const [box, sender] = [await mailbox(), await cluster.client('wary')]
  await sender.send(box, 'before')
  await sender.pins.block('bob')
  await assert.rejects(sender.send(box, 'after'), { code: 'key_changed' })
})

test('a life of 14 days opens for 14 days more, but not in a replay', async (t) => {
  const box = await mailbox()
  const day = 86_400_000
  await ann.send(box, 'late')
  await ann.send(box, 'exact', { ttl: 13 * day })
  const { now } = Date
  let age = 16 * day
  t.mock.method(Date, 'now', () => now() + age)
  const replica = await cluster.client(cluster.host('bob', 'bob-late'))
  const opened = await replica.receive(box, { max: 2, wait: 10_000 })
  assert.deepEqual(
    opened.map((m) => m.text()),
    ['late'],
  )
  for await (const stored of replica.replay(box)) assert.equal(stored.error.code, 'expired')
  await opened[0].release()
  age = 29 * day
  await assert.rejects(replica.receive(box), { code: 'expired' })
  await replica.close()
})

test('keys that could not be loaded are loaded again within seconds', async (t) => {
  const box = await mailbox(0, '--set keys-last=30d')
  const replica = await cluster.client(cluster.host('bob', 'bob-keys'))
  const { now } = Date
  let passed = 0
  t.mock.method(Date, 'now', () => now() + passed)
  await replica.receive(box)
  const look = t.mock.method(Copies.prototype, 'look', () => Promise.reject(new Error('the storage is down')))
  replica.on('warning', () => {})
  for (const [time, calls] of [
    [3_601_000, 1],
    [3_612_000, 2],
  ]) {
    passed = time
    await replica.receive(box)
    assert.equal(look.mock.callCount(), calls)
  }
  await replica.close()
})

test('delays and lives', async (t) => {
  const box = await mailbox(0, '--set life=100d')
  const day = 86_400_000
  await ann.send(box, 'in the signed life', { delay: new Date(Date.now() + 50 * day) })
  await assert.rejects(ann.send(box, 'x', { delay: 2 * day, ttl: day }), { code: 'bad_request' })
  const brief = await mailbox(0, '--set life=1h')
  await assert.rejects(ann.send(brief, 'x', { delay: day }), { code: 'bad_request', hint: /shorter delay/ })
  await ann.send(box, 'short', { ttl: 600_000 })
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 1_200_000 })
  await (await next(bob, box, { expired: true })).release()
  await assert.rejects(bob.receive(box), { code: 'expired' })
  assert.deepEqual(await counts(bob, box), { delayed: 2 })
  for await (const stored of bob.peek(box)) assert.equal(stored.message.attempt, 0)
  await ann.send(box, 'by a clock that has jumped')
  t.mock.timers.reset()
  await ann.send(box, 'and back')
})

test('a subscription keeps its leases, and a pull does not', async () => {
  const [kept, lapsing] = [await mailbox(1), await mailbox(1)]
  for await (const m of bob.subscribe(kept, { lease: 3000 })) {
    const pulled = await next(bob, lapsing, { lease: 3500 })
    const again = await next(bob, lapsing)
    await assert.rejects(pulled.extend(), { code: 'lease_lost' })
    assert.equal(pulled.signal.reason.code, 'lease_lost')
    await again.extend(3_600_000)
    assert.ok(again.leaseEnds - Date.now() > 3_000_000)
    await m.retry()
    break
  }
  assert.equal((await next(bob, kept)).attempt, 2)
})

test('credit bounds what is held, and leaving gives back what was not seen', async () => {
  for (const [options, most] of [
    [{ credit: 5 }, 5],
    [{ credit: 1 }, 1],
    [{ creditBytes: 10 }, 1],
  ]) {
    const box = await mailbox(20)
    for await (const m of bob.subscribe(box, options)) {
      assert.ok((await counts(bob, box)).leased <= most)
      await m.ack()
      if (m.text() === '7') break
    }
    assert.deepEqual(
      (await bob.receive(box, { max: 20 })).map((m) => m.attempt),
      Array(12).fill(1),
    )
  }
})

test('a handler that throws counts a failure', async () => {
  const box = await mailbox(1, '--set failures=1')
  const worker = await cluster.client('bob')
  const working = worker.work(box, () => JSON.parse('{'))
  await once(worker, 'dead')
  await Promise.all([worker.close(), working])
  assert.deepEqual(
    worker.troubles.map((e) => e.name),
    ['SyntaxError'],
  )
})

test('closing lets handlers and their sends finish', async () => {
  const [box, out] = [await mailbox(10), await mailbox()]
  const worker = await cluster.client('bob')
  const waiting = []
  const handler = async (m) => {
    await new Promise((resume) => waiting.push(resume))
    void worker.send(out, m.body)
  }
  const working = worker.work(box, handler, { concurrency: 3 })
  await until(() => waiting.length === 3)
  const closing = worker.close()
  await until(async () => (await counts(bob, box)).ready === 7)
  for (const resume of waiting) resume()
  await closing
  assert.deepEqual(
    [await counts(bob, box), await take(bob, out, 3), await working],
    [{ ready: 7 }, numbers(3), undefined],
  )
  await assert.rejects(worker.send(out, 'late'), { code: 'closed', outcome: 'definite' })
})

test('closing gives up on what does not end', async () => {
  const [box, paused] = [await mailbox(1), await mailbox(0, '--set pause=send')]
  const worker = await cluster.client('bob')
  const { value: m } = await worker.subscribe(box).next()
  const calls = [worker.send(paused, 'x'), next(worker, paused)].map((call) => assert.rejects(call, { code: 'closed' }))
  await Promise.all([worker.close({ timeout: 50 }), ...calls])
  assert.equal(m.signal.reason.code, 'closed')
})

test('a full mailbox holds the sender back, in order', async () => {
  const box = await mailbox(0, '--set max-messages=10')
  const sender = ann.sender(box, { window: 8 })
  let written = 0
  const writing = (async () => {
    while (written < 25) await sender.write(`${written++}`)
    await sender.flush()
  })()
  await until(() => written >= 18)
  await assert.rejects(ann.send(box, 'x', { timeout: 300 }), { code: /full|timeout/, retryable: true })
  assert.equal(written, 18)
  assert.deepEqual(
    [...(await take(bob, box, 10)), ...(await take(bob, box, 10)), ...(await take(bob, box, 5))],
    numbers(25),
  )
  await writing
})

test('a lost answer stores nothing twice', async (t) => {
  const [box, relay] = [await mailbox(), await cluster.relay(t)]
  const sender = await cluster.client('ann', { context: relay.context })
  const unanswered = async (text, options) => {
    await sender.send(box, 'connected')
    relay.mute()
    const result = sender.send(box, text, options).catch((e) => e)
    assert.deepEqual(await take(bob, box, 2), ['connected', text])
    return () => {
      relay.cut()
      return result
    }
  }
  let result = await unanswered('repeated')
  assert.equal((await result()).duplicate, true)

  const stop = new AbortController()
  result = await unanswered('aborted', { signal: stop.signal })
  stop.abort()
  assert.match(`${await result()}`, /^AbortError.*outcome unknown/)

  result = await unanswered('perhaps forgotten', { timeout: Infinity })
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 570_000 })
  assert.match(`${await result()}`, /timeout.*outcome unknown/)
  assert.deepEqual(await counts(bob, box), {})
})

test('a message that has waited out a long outage is not overtaken', async (t) => {
  const [box, relay] = [await mailbox(), await cluster.relay(t)]
  const sender = await cluster.client('ann', { context: relay.context })
  await sender.send(box, '0')
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() - 420_000 })
  relay.mute()
  const sealing = t.mock.method(SendSession.prototype, 'seal')
  const old = sender.send(box, '1')
  await until(() => sealing.mock.callCount())
  relay.cut()
  t.mock.timers.reset()
  await Promise.all([old, sender.send(box, '2')])
  assert.deepEqual(await take(bob, box, 3), numbers(3))
})

test('sending goes on once a wrong clock is corrected', async (t) => {
  const box = await mailbox()
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 2 * 86_400_000 })
  const sender = await cluster.client('ann')
  await assert.rejects(sender.send(box, 'x'), { code: 'clock_skew', hint: /Correct the clock/ })
  t.mock.timers.reset()
  await sender.send(box, 'y', { ttl: 600_000 })
  assert.deepEqual(await take(bob, box), ['y'])
})

test('a subscription that comes back gets what was lost on the way, and nothing twice', async (t) => {
  const [box, relay] = [await mailbox(1), await cluster.relay(t)]
  const messages = (await cluster.client('bob', { context: relay.context })).subscribe(box, { lease: 3_600_000 })
  const { value: held } = await messages.next()
  relay.mute()
  await ann.send(box, 'lost')
  await until(async () => (await counts(bob, box)).leased === 2)
  relay.cut()
  const { value: lost } = await messages.next()
  assert.equal(lost.text(), 'lost')
  await Promise.all([held.ack(), lost.ack(), messages.return()])
  assert.deepEqual(await counts(bob, box), {})
})

test('a verdict that is given while the connection is down holds', async (t) => {
  const [box, relay] = [await mailbox(1), await cluster.relay(t)]
  const worker = await cluster.client('bob', { context: relay.context })
  const messages = worker.subscribe(box, { lease: 3_600_000 })
  const { value: m } = await messages.next()
  // The subscription is back before the verdict is repeated.
  const { ask } = Routes.prototype
  let resume
  const back = new Promise((resolve) => (resume = resolve))
  t.mock.method(Routes.prototype, 'ask', async function (place, name, fields) {
    if (name === 'nack') await back
    return ask.call(this, place, name, fields)
  })
  const rejected = m.reject({ final: true })
  relay.cut()
  await ann.send(box, 'next')
  const { value: second } = await messages.next()
  resume()
  assert.equal(second.text(), 'next')
  await Promise.all([rejected, second.ack(), messages.return()])
  assert.deepEqual(await counts(bob, box), { dead: 1 })
})

test('what an aborted pull gets goes back', async () => {
  const box = await mailbox()
  await assert.rejects(next(bob, box, { lease: 3_600_000, signal: AbortSignal.timeout(100) }), { name: 'AbortError' })
  await ann.send(box, 'x')
  assert.equal((await next(bob, box)).attempt, 1)
})

test('a mailbox that is deleted and made again', async () => {
  const box = await mailbox(1)
  await take(bob, box)
  await cluster.go(`--as bob mailbox rm ${box} --yes`)
  await cluster.go(`--as bob mailbox create ${box}`)
  await ann.send(box, 'again', { key: 'k' })
  assert.deepEqual(await take(bob, box), ['again'])
  const ended = assert.rejects(bob.work(box, assert.fail), { code: 'not_found' })
  await Promise.all([cluster.go(`--as bob mailbox rm ${box} --yes`), ended])
})

test('a message of a new mailbox is not taken for the one that had its number in the old one', async () => {
  const box = await mailbox(1)
  const messages = bob.subscribe(box, { lease: 3_600_000 })
  const { value: old } = await messages.next()
  // Synchronously, so that the subscription finds the new mailbox.
  for (const words of [`rm ${box} --yes`, `create ${box}`])
    execFileSync(program, ['--context', cluster.context, ...`--as bob mailbox ${words}`.split(' ')], { stdio: 'pipe' })
  await Promise.all(['first', 'second'].map((text) => ann.send(box, text)))
  const { value: m } = await messages.next()
  assert.deepEqual([m.seq, m.text(), old.signal.aborted], [old.seq, 'first', true])
  await assert.rejects(old.ack(), { code: 'mailbox_gone' })
  await Promise.all([m.release(), messages.return()])
  assert.deepEqual(await counts(bob, box), { ready: 2 })
})

test('an operator makes no mailbox: nobody could send to it, and its name would be taken', async () => {
  const admin = await cluster.client('admin')
  await assert.rejects(admin.ensureMailbox('free'), { code: 'permission_denied', hint: /sealmq service add/ })
  assert.deepEqual(await bob.ensureMailbox('free'), { created: true })
})

test('mistakes fail alone, and say what to do', async () => {
  const box = await mailbox()
  const mistakes = [
    [ann.send('Orders', 'x'), /bad_request.*lower-case/],
    [ann.send('nowhere', 'x'), /not_found.*mailbox create/],
    [ann.send(box, { a: 1 }), /JSON.stringify/],
    [ann.send(box, 'x', { dedupKey: 'k' }), /no option dedupKey/],
    [ann.send(box, 'x', { key: 17 }), /key must be a string/],
    [ann.send(box, 'x', { ttl: 60 }), /ttl must be/],
    [ann.send(box, 'x', { delay: new Date('soon') }), /delay must be/],
    [ann.send(box, 'x', { headers: new Map() }), /plain object/],
    [ann.send(box, 'x', { owner: 'eve' }), /key_changed.*expected owner is "eve"/],
    [ann.send(box, 'x', { headers: { n: 1 } }), /bad_request.*string/],
    [ann.send(box, 'x', { headers: { a: 'x'.repeat(2000) } }), /too_large/],
    [ann.send(box, Buffer.alloc(2 ** 20 + 1)), /too_large/],
    [ann.send(box, 'x', { signal: AbortSignal.abort() }), /AbortError/],
    [ann.ensureMailbox(box), /exists/],
    [bob.ensureMailbox(box, { signed: true }), /signatures/],
    [ann.showMailbox(box), /grant add ann stat box/],
    [ann.receive(box), /no_key.*belongs to bob, and only its owner/],
    [bob.work(box, assert.fail, { lease: 30 }), /lease must be/],
    [bob.work(box, assert.fail, { signal: new AbortController() }), /must be an AbortSignal/],
    [bob.subscribe('box.>.x').next(), /bad_request/],
  ].map(([call, want]) => assert.rejects(call, want))
  const body = Buffer.from('good')
  const good = ann.send(box, body)
  body.fill(0)
  await Promise.all([good, ...mistakes])
  assert.deepEqual([await take(bob, box), await counts(bob, box)], [['good'], {}])
  const sender = ann.sender('nowhere')
  await sender.write('x')
  await assert.rejects(sender.flush(), { code: 'not_found' })
})

test('the examples run, and end by themselves', async () => {
  await cluster.go('service add billing --owns billing.> --out billing.creds --yes')
  await cluster.go('service add shop --sends billing.orders --out shop.creds')
  function example(name, service) {
    const env = { ...process.env, SEALMQ_CONTEXT: cluster.path(`${service}.creds`) }
    return run(process.execPath, [source(`client/typescript/examples/${name}.js`)], { env })
  }
  const worker = example('worker', 'billing')
  const nextLine = () => Promise.race([worker, once(worker.child.stdout, 'data')])
  await nextLine()
  const producer = example('producer', 'shop')
  producer.child.stdin.end('1\n1\n')
  await Promise.all([producer, nextLine()])
  worker.child.kill('SIGTERM')
  assert.deepEqual(await worker, { stdout: "waiting for orders\nshipped { order: '1' }\n", stderr: '' })
  assert.match(await cluster.go('mailbox ls'), /\nbilling\.orders +\d+ +0 +0 +0 +0 /)
  assert.equal((await example('hello', 'shop')).stdout, 'shop says hello\n')
})

test('close returns what a cancelled receive has leased', async (t) => {
  const [box, leaving, stop] = [await mailbox(1), await cluster.client('bob'), new AbortController()]
  const { ask } = Routes.prototype
  t.mock.method(Routes.prototype, 'ask', async function (...request) {
    const reply = await ask.apply(this, request)
    if (request[1] !== 'pull') return reply
    stop.abort()
    await new Promise((resolve) => setTimeout(resolve, 20))
    return reply
  })
  const now = performance.now()
  const clock = t.mock.method(performance, 'now', () => now) // A slow node must not make the pull look idle.
  await assert.rejects(leaving.receive(box, { signal: stop.signal }))
  clock.mock.restore()
  await leaving.close()
  assert.equal((await bob.showMailbox(box)).ready, 1n)
})
