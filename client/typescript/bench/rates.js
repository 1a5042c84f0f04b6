// Prints this client's rates beside those of `sealmq bench`, by turns, each on three new nodes of this machine.
// One sender keeps 500 messages of 1 KiB on their way; with e2e, until the receiver's ack is confirmed.
//
//   npm run bench [-- SECONDS RUNS]
import { randomBytes } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { Cluster, sealmq } from '../test/cluster.js'

const [seconds = 6, runs = 3] = process.argv.slice(2).map(Number)
const warmup = seconds / 3
const IN_FLIGHT = 500
const body = randomBytes(1024)

async function js(workload) {
  const cluster = await Cluster.start(3)
  try {
    const [sender, owner] = [await cluster.client('sender'), await cluster.client('owner')]
    await owner.ensureMailbox('rates')
    let [done, running] = [0, true]
    const send = () => sender.send('rates', body).then(() => workload === 'send' && next())
    const next = () => {
      done++
      if (running) send()
    }
    const check = (m) => {
      if (!m.body.equals(body)) throw new Error('another body has come')
      m.ack().then(next)
    }
    if (workload === 'e2e') owner.work('rates', check, { credit: 2 * IN_FLIGHT })
    for (let i = 0; i < IN_FLIGHT; i++) send()
    await setTimeout(warmup * 1000)
    const [before, began] = [done, performance.now()]
    await setTimeout(seconds * 1000)
    running = false
    return ((done - before) * 1000) / (performance.now() - began)
  } finally {
    await cluster.end()
  }
}

async function go(workload) {
  const load = `--senders 1 --inflight ${IN_FLIGHT} --runs 1 --warmup ${warmup}s --duration ${seconds}s`
  return JSON.parse(await sealmq(`bench ${workload} ${load} -o json`)).per_s_median
}

function summary(rates) {
  const sorted = rates.sort((a, b) => a - b).map((rate) => Math.round(rate).toLocaleString('en'))
  return `${sorted[sorted.length >> 1]} (${sorted[0]} to ${sorted.at(-1)})`
}

console.log(`| messages a second | Node.js ${process.version} | Go |\n|---|---|---|`)
for (const workload of ['send', 'e2e']) {
  const [ours, theirs] = [[], []]
  for (let run = 0; run < runs; run++) {
    ours.push(await js(workload))
    theirs.push(await go(workload))
  }
  console.log(`| ${workload} | ${summary(ours)} | ${summary(theirs)} |`)
}
