// Drives the Node.js client or BullMQ. bench/peers/interfaces_load.go defines the JSON of orders and outcomes.
import { randomBytes } from 'node:crypto'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'

const { BENCH_SYSTEM: system, BENCH_QUEUE: name, BENCH_REDIS: redis } = process.env
const numberBytes = 8
// After this time, the messages that have not arrived count as lost.
const patienceMs = 60_000

// A queue's `work` starts a worker, and returns the function that stops it. `purge` says how many messages it removed.
async function connectSealMQ() {
  const { connect } = await import('../../client/typescript/dist/client/index.js')
  const client = await connect()
  await client.ensureMailbox(name)
  return {
    description: "SealMQ's Node.js client",
    send: (body) => client.send(name, body),
    fill: (bodies) => Promise.all(bodies.map((body) => client.send(name, body))),
    work(concurrency, handle) {
      const stop = new AbortController()
      const worker = client.work(name, (message) => handle(message.body), { concurrency, signal: stop.signal })
      return () => {
        stop.abort()
        return worker
      }
    },
    purge: async () => Number((await client.purgeMailbox(name)).removed),
  }
}

async function connectBullMQ() {
  const { Queue, Worker } = await import('bullmq')
  const { default: manifest } = await import('bullmq/package.json', { with: { type: 'json' } })
  const connection = { url: redis }
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } })
  return {
    description: `BullMQ ${manifest.version}`,
    send: (body) => queue.add('job', body),
    fill: (bodies) => queue.addBulk(bodies.map((data) => ({ name: 'job', data }))),
    work(concurrency, handle) {
      const worker = new Worker(name, async (job) => handle(job.data), { connection, concurrency })
      return () => worker.close()
    },
    async purge() {
      const held = await queue.getJobCountByTypes('waiting', 'active', 'delayed', 'failed')
      await queue.drain()
      return held
    },
  }
}

const queue = await (system === 'bullmq' ? connectBullMQ() : connectSealMQ())
const readClock = () => performance.now() / 1000

async function timeSends({ count, senders }, makeBody) {
  let taken = 0
  const sendShare = async () => {
    while (taken < count) await queue.send(makeBody(taken++))
  }
  const began = readClock()
  await Promise.all(Array.from({ length: senders }, sendShare))
  return { seconds: readClock() - began, arrived: await queue.purge() }
}

// Runs a worker until `feed` has returned and all messages have arrived. Returns when each first arrived whole.
async function workWhile({ count, size, handlers }, feed) {
  const times = new Map()
  const complete = Promise.withResolvers()
  const stop = queue.work(handlers, (body) => {
    const head = body.slice(0, numberBytes)
    const number = Number(typeof head === 'string' ? head : String.fromCharCode(...head))
    if (body.length === size && !times.has(number)) times.set(number, readClock())
    if (times.size === count) complete.resolve()
  })
  await feed()
  await Promise.race([complete.promise, sleep(patienceMs, undefined, { ref: false })])
  await stop()
  return times
}

async function timeJobs(order, makeBody) {
  await queue.fill(Array.from({ length: order.count }, (_, number) => makeBody(number)))
  const times = [...(await workWhile(order, () => {})).values()]
  return { seconds: times.at(-1) - times[0], arrived: times.length, left: await queue.purge() }
}

async function timeLatency(order, makeBody) {
  const sent = []
  const times = await workWhile(order, async () => {
    for (let number = 0; number < order.count; number++) {
      await sleep(order.pause * 1000)
      const body = makeBody(number)
      sent.push(readClock())
      await queue.send(body)
    }
  })
  const latencies = [...times].map(([number, at]) => at - sent[number])
  const seconds = Math.max(...times.values()) - sent[0] + order.pause
  return { seconds, arrived: times.size, left: await queue.purge(), latencies }
}

console.log(JSON.stringify(queue.description))
for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line)
  const letters = randomBytes(order.size)
    .toString('base64')
    .slice(0, order.size - numberBytes)
  const makeBody = (number) => String(number).padStart(numberBytes, '0') + letters
  const run = { jobs: timeJobs, latency: timeLatency }[order.workload] ?? timeSends
  console.log(JSON.stringify(await run(order, makeBody)))
}
process.exit()
