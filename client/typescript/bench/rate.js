// Measures one rate, and prints it as JSON. One sender keeps WINDOW messages of 1 KiB in flight to one queue. A message
// is in flight until the cluster has confirmed it, or with e2e until the handler of a second process has it.
//
//   node rate.js sealmq|nats send|e2e WINDOW SECONDS
import { fork } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { watchTurns } from './turns.js'

const [broker, workload, window, seconds] = process.argv.slice(2)
const body = randomBytes(1024)
const { startServers, sender } = await import(`./${broker}.js`)
const servers = await startServers()
const send = await sender(servers)

let done = 0
const sendOne = () => send(body).then(() => workload === 'send' && finished(1))
function finished(n) {
  done += n
  for (let i = 0; i < n; i++) sendOne()
}
const receiver = workload === 'e2e' ? fork(new URL('receiver.js', import.meta.url), [broker]) : undefined
receiver?.send({ servers, body: body.toString('hex') })
receiver?.on('message', (report) => finished(report.received ?? 0))
receiver?.on('exit', () => process.exit(1))
for (let i = 0; i < Number(window); i++) sendOne()

while (!done) await setTimeout(10)
await setTimeout((seconds * 1000) / 3)
const [before, began, turns] = [done, performance.now(), watchTurns()]
receiver?.send('measure')
await setTimeout(seconds * 1000)
const [rate, ours] = [((done - before) * 1000) / (performance.now() - began), turns()]
receiver?.send('report')
const theirs = receiver ? await new Promise((resolve) => receiver.on('message', (m) => m.delay && resolve(m))) : ours
console.log(JSON.stringify({ rate, delay: Math.max(ours.delay, theirs.delay), busy: Math.max(ours.busy, theirs.busy) }))
process.exit() // that stops the servers and the receiver too
