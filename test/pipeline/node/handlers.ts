import type { Pool } from 'pg'
import type { Client, Message } from 'sealmq'
import { handleOnce, send } from 'sealmq/postgres'

export async function priceOrder(client: Client, message: Message) {
  const order = JSON.parse(message.text())
  const body = JSON.stringify({ ...order, cents: 250 * order.quantity })
  await client.send('billing.orders', body, { step: [message, 'bill'], orderKey: order.customer })
}

export async function billOrder(pool: Pool, message: Message) {
  const order = JSON.parse(message.text())
  await handleOnce(pool, message, async (db) => {
    await db.query('INSERT INTO charges (id, cents) VALUES ($1, $2)', [order.id, order.cents])
    await send(db, 'invoices.>', message.body, { orderKey: order.customer })
  })
}
