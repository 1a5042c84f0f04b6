// Handles the orders of producer.js, eight at a time, until Ctrl-C or SIGTERM. Running handlers get 10 s to finish.
//
//   sealmq service add billing --owns 'billing.>' --out billing.creds
//   sealmq service add shop --sends billing.orders --out shop.creds
//   SEALMQ_CONTEXT=billing.creds node worker.js
import { setTimeout } from 'node:timers/promises'
import { connect } from 'sealmq'

const client = await connect()
client.on('failed', (error, message) => console.error(`message ${message.seq} has failed:`, error))
client.on('refused', (error) => console.error(error.message))
client.on('warning', (error) => console.error(error.message))

const stop = new AbortController()
for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => stop.abort())

/** @param {import('sealmq').Message} message */
async function ship(message) {
  if (message.contentType !== 'application/json') return message.reject({ final: true })
  await setTimeout(20, null, { signal: message.signal })
  console.log('shipped', message.json())
}

await client.ensureMailbox('billing.orders')
console.log('waiting for orders')
await client.work('billing.orders', ship, { concurrency: 8, timeLimit: 60_000, signal: stop.signal, grace: 10_000 })
await client.close()
