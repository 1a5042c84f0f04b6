// Compares `publish` with `fanout` and with a sender for each subscriber, in alternating rounds on one cluster with
// four mail groups and enforced names. Each subscriber is another service, and all of them work in a second process.
//
//   npm run bench:topic [-- SECONDS ROUNDS]
import { fork } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect } from '../dist/client/index.js'
import { Cluster, range, until } from '../test/cluster.js'
import { row, summary } from './table.js'

const SUBSCRIBERS = 10
const CALLERS = 16
const [seconds = 3, rounds = 5] = process.argv.slice(2).map(Number)
const body = randomBytes(1024)

const cluster = new Cluster()
await cluster.go('init --out c --port 0')
await cluster.startNodes()
await until(() => cluster.go('status').catch(() => false))
await cluster.go('service add publisher --sends events.> --out publisher')
const mailboxes = range(SUBSCRIBERS).map((i) => `events.subscriber-${i}`)
for (const [i, mailbox] of mailboxes.entries())
  await cluster.go(`service add subscriber-${i} --owns ${mailbox} --out ${mailbox}`)
const subscribers = fork(new URL('subscribers.js', import.meta.url), [cluster.dir, ...mailboxes], { execArgv: [] })
subscribers.on('exit', () => process.exit(1))
await once(subscribers, 'message')

const client = await connect(cluster.path('publisher'))
const calls = {
  publish: () => client.publish('events.>', body),
  // `send` uses the same queue as a `Sender`, which cannot wait for a single message.
  senders: () => Promise.all(mailboxes.map((mailbox) => client.send(mailbox, body))),
  fanout: () => client.fanout(mailboxes, body),
}

let sent = 0

/** Returns the copies per second until the last one is delivered, and the publisher's CPU time for each, in µs. */
async function measure(call) {
  const [before, began, cpu] = [sent, performance.now(), process.cpuUsage()]
  const repeat = async () => {
    for (; performance.now() < began + seconds * 1000; sent += SUBSCRIBERS) await call()
  }
  await Promise.all(range(CALLERS).map(repeat))
  subscribers.send(sent)
  await once(subscribers, 'message')
  const { user, system } = process.cpuUsage(cpu)
  return { rate: ((sent - before) * 1000) / (performance.now() - began), cpu: (user + system) / (sent - before) }
}

const names = Object.keys(calls)
for (const name of names) await measure(calls[name]) // Sessions open, and the compiler optimises.
const results = []
for (const round of range(rounds)) {
  const result = {}
  for (const name of round % 2 ? names.toReversed() : names) result[name] = await measure(calls[name])
  results.push(result)
}

console.log(`Node.js ${process.version}, ${rounds} rounds of ${seconds} s\n`)
console.log("| Call | Copies per second | Times the senders | Publisher's CPU time per copy, µs |\n|---|---|---|---|")
for (const name of names) {
  const rates = results.map((result) => result[name].rate)
  const ratios = results.map((result) => result[name].rate / result.senders.rate)
  row(name, summary(rates), summary(ratios, 2), summary(results.map((result) => result[name].cpu)))
}
process.exit() // That stops the nodes and the subscribers too.
