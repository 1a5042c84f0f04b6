// Shares and stops of `work`, against one real node. Handlers wait for the test, so nothing rests on their speed.
import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { after, test } from 'node:test'
import { ranOut } from '../dist/client/error.js'
import { Inbox } from '../dist/client/recv/inbox.js'
import { Settler } from '../dist/client/recv/settler.js'
import { Share } from '../dist/client/recv/share.js'
import { stopTimes } from '../dist/client/recv/work.js'
import { Cluster, counts, next, range, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const bob = await cluster.client('bob')
const HOUR = 3_600_000

let boxes = 0
async function mailbox(messages) {
  const name = `box${++boxes}`
  await bob.ensureMailbox(name)
  await Promise.all(range(messages).map((n) => bob.send(name, `${n}`)))
  return name
}

/** Starts `work` with handlers that wait until the test calls `resolve` or `reject` of their entry in `jobs`. */
function start(client, box, options, isQuick = () => false) {
  const [jobs, controller] = [[], new AbortController()]
  const handler = (m) => isQuick(m) || new Promise((resolve, reject) => jobs.push({ m, resolve, reject }))
  const done = client.work(box, handler, { signal: controller.signal, lease: HOUR, grace: Infinity, ...options })
  const stop = (reason) => {
    controller.abort(reason)
    return done
  }
  const finish = () => {
    controller.abort()
    for (const job of jobs) job.resolve()
    return done
  }
  return { jobs, done, stop, finish, begun: (n) => until(() => jobs.length >= n) }
}

const attempts = async (box) => (await bob.receive(box, { max: 1000 })).map((m) => m.attempt)

test('each job and its failure have their own scope of Sentry', async (t) => {
  // This is the state that Sentry.init leaves, as of version 11.
  const scopes = new AsyncLocalStorage()
  globalThis.__SENTRY__ = { version: '1', 1: { acs: { withIsolationScope: (run) => scopes.run({}, run) } } }
  const [shared, reports] = [{}, []]
  const scope = () => scopes.getStore() ?? shared
  const report = () => reports.push(scope().user)
  bob.on('failed', report)
  t.after(() => {
    delete globalThis.__SENTRY__
    bob.off('failed', report)
  })
  const worker = start(bob, await mailbox(3), { concurrency: 3 }, (m) => {
    scope().user = m.text()
  })
  await worker.begun(3)
  for (const job of worker.jobs) job.reject(new Error('broken'))
  await until(() => reports.length >= 3)
  await worker.finish()
  assert.deepEqual(reports.slice(0, 3).sort(), ['0', '1', '2'])
})

test('busy workers leave the rest in the mailbox, unless they have a credit', async () => {
  const box = await mailbox(40)
  const workers = []
  for (const [options, leased] of [
    [{ concurrency: 1 }, 1],
    [{ concurrency: 3 }, 4],
    [{ concurrency: 2, creditBytes: 1 << 20 }, 6],
    [{ concurrency: 1, credit: 10 }, 16],
  ]) {
    workers.push(start(bob, box, options))
    await workers.at(-1).begun(options.concurrency)
    assert.deepEqual(await counts(bob, box), { leased, ready: 40 - leased })
  }
  workers[0].jobs[0].resolve()
  await workers[0].begun(2)
  await Promise.all(workers.map((worker) => worker.finish()))
  assert.deepEqual(await attempts(box), Array(32).fill(1))
})

test('a share follows the pace of the handlers, and a period the round trips', async (t) => {
  const share = new Share(4)
  const sizes = [3, 100, 20_000, 5000, 0, 0].map((finished) => {
    for (const _ of range(finished)) share.finish()
    share.endPeriod()
    return share.size
  })
  assert.deepEqual(sizes, [4, 100, 8192, 5000, 2500, 1250])
  const loop = t.mock.method(performance, 'eventLoopUtilization')
  for (const [idle, active, period] of [
    [1, 0, 100],
    [1, 60, 100],
    [40, 10, 400],
    [HOUR, 0, 2000],
  ]) {
    loop.mock.mockImplementation(() => ({ idle, active }))
    for (const _ of range(50)) await share.finish(Promise.resolve())
    assert.equal(Math.round(share.period), period)
  }
})

test('quick handlers take ahead, and what gets stuck behind a slow one goes back in order, at no cost', async (t) => {
  // The test says when a period ends, and how long is too long.
  t.mock.method(Share.prototype, 'endPeriod', () => {})
  const { isStuck } = Share.prototype
  const stuck = t.mock.method(Share.prototype, 'isStuck', () => false)
  const [box, seen] = [await mailbox(100), []]
  const worker = start(bob, box, {}, (m) => seen.push([m.json(), m.attempt]) !== 60)
  await worker.begun(1)
  await until(async () => (await counts(bob, box)).leased === 41)
  stuck.mock.mockImplementation(function (waited) {
    return isStuck.call(this, waited + HOUR)
  })
  await until(async () => (await counts(bob, box)).ready === 40)
  stuck.mock.restore()
  assert.deepEqual(await counts(bob, box), { leased: 1, ready: 40 })
  worker.jobs[0].resolve()
  await until(() => seen.length >= 100)
  await worker.stop()
  assert.deepEqual([seen, await counts(bob, box)], [range(100).map((n) => [n, 1]), {}])
})

test('a message that is refused leaves room for the next', async () => {
  const [box, client] = [await mailbox(0), await cluster.client('bob', { knownOnly: true })]
  await (await cluster.client('eve')).send(box, 'unknown')
  await bob.send(box, 'known')
  const worker = start(client, box)
  await worker.begun(1)
  await worker.finish()
  assert.deepEqual([worker.jobs[0].m.text(), client.troubles[0].code], ['known', 'key_changed'])
})

test('in the grace time verdicts count, what waits goes back, and an abort is no failure', async () => {
  const [box, client] = [await mailbox(10), await cluster.client('bob')]
  const worker = start(client, box, { concurrency: 4, credit: 10 })
  await worker.begun(4)
  const [reason, failure] = [new Error('the reason of the stop'), new Error('a failure')]
  void worker.stop(reason)
  await until(async () => (await counts(bob, box)).ready === 6)
  assert.ok(worker.jobs.every(({ m }) => !m.signal.aborted))
  worker.jobs[0].resolve()
  for (const [i, e] of [failure, reason, AbortSignal.abort().reason].entries()) worker.jobs[i + 1].reject(e)
  await worker.done
  const left = (await bob.receive(box, { max: 10 })).filter((m) => m.json() !== 1)
  assert.deepEqual(
    [worker.jobs.length, client.troubles, left.map((m) => m.attempt)],
    [4, [failure], [2, 2, ...Array(6).fill(1)]],
  )
})

test('after the grace time signals are aborted, and giving up costs only an attempt', async () => {
  for (const end of ['stop', 'close']) {
    const [box, client] = [await mailbox(3), await cluster.client('bob')]
    const worker = start(client, box, { concurrency: 2, grace: 1, stopWithin: Infinity })
    await worker.begun(2)
    const ended = end === 'stop' ? worker.stop() : client.close()
    await until(() => worker.jobs.every(({ m }) => m.signal.reason?.name === 'AbortError'))
    worker.jobs[0].resolve()
    worker.jobs[1].reject(new Error('any error'))
    await Promise.all([ended, worker.done])
    assert.deepEqual([await attempts(box), client.troubles], [[2, 1], []])
  }
})

test('the result of a job outlasts an outage', async (t) => {
  const [box, client] = [await mailbox(1), await cluster.client('bob')]
  const worker = start(client, box)
  await worker.begun(1)
  t.mock.method(Settler.prototype, 'settle', () => Promise.reject(ranOut()), { times: 3 })
  worker.jobs[0].resolve()
  await until(async () => !(await counts(bob, box)).leased)
  await worker.stop()
  assert.deepEqual([worker.jobs.length, await counts(bob, box)], [1, {}])
})

test('the message of a handler that hangs goes back, and its late result counts for nothing', async (t) => {
  const [box, client] = [await mailbox(1), await cluster.client('bob')]
  const worker = start(client, box, { grace: 0, stopWithin: 200 })
  await worker.begun(1)
  // The clock goes back at the end of the grace time, so that the node may take as long as it likes for the release.
  const now = performance.now.bind(performance)
  worker.jobs[0].m.signal.onabort = () => t.mock.method(performance, 'now', () => now() - HOUR)
  await assert.rejects(worker.stop(), { code: 'timeout', outcome: 'definite', message: /still running \(1\)/ })
  worker.jobs[0].resolve()
  assert.equal((await next(bob, box)).attempt, 2)
  await client.close()
  assert.deepEqual([await counts(bob, box), client.troubles], [{ leased: 1 }, []])
})

test('a stop ends although no node answers, and leaves nothing for close to wait for', async (t) => {
  const [box, relay] = [await mailbox(3), await cluster.relay(t)]
  const client = await cluster.client('bob', { context: relay.context })
  const worker = start(client, box, { credit: 3, grace: undefined, stopWithin: 100 })
  await worker.begun(1)
  relay.mute()
  const acked = worker.jobs[0].m.ack().catch((e) => e)
  await assert.rejects(worker.finish(), { code: 'timeout', outcome: 'unknown' })
  assert.equal((await acked).name, 'AbortError')
  await client.close({ timeout: Infinity })
  assert.deepEqual(client.troubles, [])
})

test('a message that is being opened at the stop goes back, and the stop does not wait for it', async (t) => {
  const box = await mailbox(1)
  const { open } = Inbox.prototype
  let resume
  const opening = t.mock.method(Inbox.prototype, 'open', async function (...args) {
    const m = await open.apply(this, args)
    await new Promise((resolve) => (resume = resolve))
    return m
  })
  const worker = start(bob, box)
  await until(() => resume)
  await worker.stop()
  opening.mock.restore()
  resume()
  assert.deepEqual([await attempts(box), worker.jobs], [[1], []])
})

test('a close that gives up ends the work too', async () => {
  const [box, client] = [await mailbox(1), await cluster.client('bob')]
  const worker = start(client, box)
  await worker.begun(1)
  await Promise.all([assert.rejects(worker.done, { code: 'closed' }), client.close({ timeout: 0 })])
  assert.equal(worker.jobs[0].m.signal.reason.code, 'closed')
})

test('a nack whose answer was lost is told of once, as unknown', async (t) => {
  for (const own of [false, true]) {
    const [box, relay] = [await mailbox(1), await cluster.relay(t)]
    const client = await cluster.client('bob', { context: relay.context })
    const worker = start(client, box, { credit: 1 })
    await worker.begun(1)
    const [job] = worker.jobs
    relay.mute()
    const told = own ? job.m.retry({ delay: HOUR }).catch((e) => [e]) : once(client, 'warning')
    if (!own) job.reject(new Error('a failure'))
    await until(async () => !(await counts(bob, box)).leased)
    relay.cut()
    const [{ code, outcome }] = await told
    await worker.finish()
    const warnings = client.troubles.filter((e) => e.code).length
    assert.deepEqual([code, outcome, warnings], ['lease_lost', 'unknown', own ? 0 : 1])
  }
})

test('the times of a stop', async () => {
  for (const [options, want] of [
    [{}, [20_000, 3000, 2000]],
    [{ grace: 0 }, [0, 3000, 2000]],
    [{ stopWithin: 10_000 }, [8000, 1000, 1000]],
  ])
    assert.deepEqual(Object.values(stopTimes(options)), want)
  for (const options of [{ grace: -1 }, { grace: '1s' }, { stopWithin: 0 }, { grace: 5, stopWithin: 5 }])
    await assert.rejects(bob.work('box1', assert.fail, options), { code: 'bad_request' })
  await bob.work('box1', assert.fail, { signal: AbortSignal.abort() })
})

test('a client holds only one suspect on trial, whichever mailboxes they come from', async () => {
  const names = [await mailbox(1), await mailbox(1)]
  await Promise.all(names.map((box) => cluster.go(`--as bob mailbox set ${box} backoff=100ms backoff-max=100ms`)))
  // Each lease expires, as if the process had crashed.
  const take = async (client, box, lease) => (await client.receive(box, { lease, wait: 30_000 }))[0]
  for (const _ of range(3)) await Promise.all(names.map((box) => take(bob, box, 1000)))
  const worker = await cluster.client('bob')
  const first = await take(worker, names[0], HOUR)
  await until(async () => (await counts(bob, names[1])).ready === 1)
  assert.deepEqual(await worker.receive(names[1], { lease: 1000 }), [])
  await bob.send(names[1], 'ordinary')
  const ordinary = await take(worker, names[1], 1000)
  assert.equal(ordinary.attempt, 1)
  await Promise.all([ordinary.ack(), first.ack()])
  assert.equal((await take(worker, names[1], HOUR)).attempt, 4)
})

test('a broken worker leaves the last try to a healthy one', async () => {
  const box = await mailbox(1)
  await cluster.go(`--as bob mailbox set ${box} failures=3 backoff=400ms backoff-max=400ms`)
  const healthy = start(await cluster.client('bob'), box, {})
  await until(() => healthy.jobs.length === 1)
  let failures = 0
  const broken = start(await cluster.client('bob'), box, {}, () => assert.fail(`failure ${++failures}`))
  await bob.send(box, 'good')
  await until(() => failures >= 5)
  await broken.stop()
  const stopped = healthy.stop()
  healthy.jobs[0].resolve()
  await stopped
  assert.equal((await bob.showMailbox(box)).dead, 0n)
})

test('a message that fails without end is reported', async () => {
  const box = await mailbox(1)
  await cluster.go(`--as bob mailbox set ${box} failures=1000000`)
  const worker = await cluster.client('bob')
  const warnings = []
  worker.on('warning', (e) => warnings.push(e.message))
  for (const _ of range(102)) await (await worker.receive(box, { wait: 30_000 }))[0].reject({ delay: 0 })
  assert.equal(warnings.filter((text) => text.includes('has failed many times')).length, 1)
})

const stored = async (box) => {
  const all = []
  for await (const m of bob.peek(box)) all.push(m)
  return all
}

test('after the time limit, throwing is a failure that names it, and other results keep their meaning', async (t) => {
  const [box, failed] = [await mailbox(6), []]
  await bob.ensureMailbox(box, { settings: { failures: 1 } })
  const listener = (error) => failed.push(error.code)
  bob.on('failed', listener)
  t.after(() => bob.off('failed', listener))
  const worker = start(bob, box, { timeLimit: 50, concurrency: 6 })
  await until(() => worker.jobs.length === 6 && worker.jobs.every(({ m }) => m.signal.aborted))
  const stopped = worker.stop() // A stop does not excuse a job.
  const [late, postponed, final, broken, aborted, silent] = worker.jobs
  late.resolve()
  postponed.resolve(postponed.m.retry({ delay: HOUR }))
  final.resolve(final.m.reject({ final: true, cause: 'invalid' }))
  broken.reject(new Error('broken'))
  aborted.reject(aborted.m.signal.reason)
  silent.reject()
  await stopped
  const limit = 'timeout: the job exceeded its time limit of 50ms'
  assert.deepEqual(
    (await stored(box)).map((m) => [m.state, m.lastError?.text]),
    [['delayed', undefined], ...['invalid', `${limit}: broken`, limit, limit].map((text) => ['dead', text])],
  )
  assert.deepEqual(failed, Array(3).fill('timeout'))
})

test('a handler that blocks the event loop beyond its time limit is overdue too', async () => {
  const [box, stop] = [await mailbox(1), new AbortController()]
  const handler = () => {
    stop.abort()
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30)
    throw stop.signal.reason
  }
  await bob.work(box, handler, { signal: stop.signal, timeLimit: 10, stopWithin: HOUR })
  assert.match((await stored(box))[0].lastError.text, /10ms/)
})

test('a handler that ignores its time limit fails its message, and stops the worker', async () => {
  const box = await mailbox(2)
  const worker = start(bob, box, { timeLimit: 50, grace: 0, stopWithin: HOUR })
  await assert.rejects(worker.done, { code: 'timeout' })
  const [hung, waiting] = await stored(box)
  assert.deepEqual([hung.failures, waiting.attempts], [1, 0])
  assert.match(hung.lastError.text, /50ms/)
})

test('a stop fails the message of a handler that hangs beyond its time limit', async () => {
  const box = await mailbox(1)
  const worker = start(bob, box, { timeLimit: 1, grace: 0, stopWithin: 600 })
  await until(() => worker.jobs[0]?.m.signal.aborted)
  await assert.rejects(worker.stop(), { code: 'timeout' })
  await until(async () => (await stored(box))[0].failures === 1)
})

test('a time limit is checked, and only work has one', async () => {
  const box = await mailbox(2)
  for (const timeLimit of [-1, NaN, '5m', null, 2 ** 31])
    await assert.rejects(start(bob, box, { timeLimit }).done, { code: 'bad_request', message: /timeLimit/ })
  await assert.rejects(bob.subscribe(box, { timeLimit: 1 }).next(), { code: 'bad_request' })
  await assert.rejects(bob.receive(box, { timeLimit: 1 }), { code: 'bad_request' })
  for (const timeLimit of [0, Infinity]) {
    const worker = start(bob, box, { timeLimit })
    await worker.begun(1)
    await counts(bob, box)
    assert.equal(worker.jobs[0].m.signal.aborted, false)
    await worker.finish()
  }
})
