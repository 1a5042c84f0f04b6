import type { Pool, PoolClient } from 'pg'
import type { Client, Message } from 'sealmq'

export async function priceOrder(client: Client, message: Message) {
  const order = JSON.parse(message.text())
  const body = JSON.stringify({ ...order, cents: 250 * order.quantity })
  await client.send('billing.orders', body, { step: [message, 'bill'], orderKey: order.customer })
}

async function handleOnce(pool: Pool, message: Message, apply: (db: PoolClient) => Promise<void>) {
  const db = await pool.connect()
  try {
    await db.query('BEGIN')
    const added = await db.query('INSERT INTO sealmq.inbox (key) VALUES ($1) ON CONFLICT DO NOTHING', [
      message.inboxKey,
    ])
    if (added.rowCount) await apply(db)
    await db.query('COMMIT')
    db.release()
  } catch (error) {
    db.release(true) // closes the connection, which rolls back
    throw error
  }
}

export async function billOrder(pool: Pool, message: Message) {
  const order = JSON.parse(message.text())
  await handleOnce(pool, message, async (db) => {
    await db.query('INSERT INTO charges (id, cents) VALUES ($1, $2)', [order.id, order.cents])
    await db.query('INSERT INTO sealmq.outbox (destination, order_key, body) VALUES ($1, $2, $3)', [
      'invoices.>',
      order.customer,
      message.body,
    ])
  })
}
