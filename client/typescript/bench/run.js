// Compares this client with nats.js by turns, each on three new servers of this machine. Then it measures memory and
// the delay of the event loop. Every measurement has a process of its own.
//
//   npm run bench [-- SECONDS ROUNDS]
import { fileURLToPath } from 'node:url'
import { run } from '../test/cluster.js'
import { row, summary } from './table.js'

const [seconds = 4, rounds = 5] = process.argv.slice(2).map(Number)

async function measure(file, ...args) {
  const path = fileURLToPath(new URL(file, import.meta.url))
  return JSON.parse((await run(process.execPath, ['--expose-gc', path, ...args.map(String)])).stdout)
}

console.log(`Node.js ${process.version}, ${rounds} rounds of ${seconds} s\n`)
console.log('| Workload | In flight | SealMQ, per second | NATS | Ratio | p99 of a turn, ms | Its CPU time, ms |')
console.log('|---|---|---|---|---|---|---|')
for (const workload of ['send', 'e2e']) {
  for (const window of [500, 2000]) {
    const results = []
    for (let round = 0; round < rounds; round++) {
      const ours = await measure('rate.js', 'sealmq', workload, window, seconds)
      const { rate: nats } = await measure('rate.js', 'nats', workload, window, seconds)
      results.push({ ...ours, nats, ratio: ours.rate / nats })
    }
    const digits = { rate: 0, nats: 0, ratio: 2, delay: 0, busy: 0 }
    const column = (name) => results.map((result) => result[name])
    row(workload, window, ...Object.keys(digits).map((name) => summary(column(name), digits[name])))
  }
}

console.log('\n| Sent and received | Live MiB at each fifth | Peak RSS, MiB | p99 of a turn, ms | Its CPU time, ms |')
console.log('|---|---|---|---|---|')
for (const [workload, title] of Object.entries({ messages: '1,000,000 messages', body: 'One body of 1 GiB' })) {
  const { live, peak, delay, busy } = await measure('memory.js', workload)
  row(title, live.map((mebibytes) => mebibytes.toFixed(1)).join(', '), ...[peak, delay, busy].map(Math.round))
}
