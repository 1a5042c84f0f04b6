// Sends each line of standard input as an order, with backpressure. Start worker.js first, which creates the mailbox.
//
//   seq 1000 | SEALMQ_CONTEXT=shop.creds node producer.js
//
// Each order has an idempotency key, so running the program again soon after a crash stores no duplicates.
import { createInterface } from 'node:readline'
import { connect } from 'sealmq'

const client = await connect()
try {
  const orders = client.sender('billing.orders')
  for await (const order of createInterface(process.stdin)) {
    await orders.write(JSON.stringify({ order }), { key: `order-${order}`, contentType: 'application/json' })
  }
  await orders.flush()
} finally {
  await client.close()
}
