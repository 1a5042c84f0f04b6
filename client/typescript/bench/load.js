// Runs one load of client/python/bench/compare.py, and prints its seconds: load.js KIND MAILBOX CONCURRENCY COUNT.
import { connect } from '../dist/client/index.js'

const [kind, mailbox] = process.argv.slice(2)
const [concurrency, count] = process.argv.slice(4).map(Number)
const body = Buffer.alloc(1024, 'x')
const client = await connect()

async function sendShare() {
  for (let sent = 0; sent < count / concurrency; sent++) await client.send(mailbox, body)
}

async function drain() {
  const stop = new AbortController()
  let handled = 0
  const handle = () => {
    if (++handled === count) stop.abort()
  }
  await client.work(mailbox, handle, { concurrency, signal: stop.signal })
}

await (kind === 'send' ? client.send(mailbox, body) : client.showMailbox(mailbox))
const began = performance.now()
await (kind === 'send' ? Promise.all(Array.from({ length: concurrency }, sendShare)) : drain())
console.log((performance.now() - began) / 1000)
await client.close()
