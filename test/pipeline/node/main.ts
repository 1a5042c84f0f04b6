// A worker for the mailbox that its argument names. The test observes and holds it, as worker_test.go describes.
import { existsSync, renameSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Pool } from 'pg'
import { connect, type Message, SealMQError } from 'sealmq'
import { billOrder, priceOrder } from './handlers.ts'

const mailbox = process.argv[2]
const client = await connect()
const pool = new Pool({ connectionString: process.env.DATABASE_URL })
pool.on('error', console.error) // Otherwise a restart of the database would end the process.

async function holdIfAsked(moment: 'before' | 'after', id: string) {
  if (!existsSync(`hold-${moment}`)) return
  renameSync(`hold-${moment}`, 'held')
  console.log('held', id)
  while (existsSync('held')) await sleep(50)
}

async function observeHandler(message: Message) {
  const { id } = JSON.parse(message.text())
  await holdIfAsked('before', id)
  try {
    await (mailbox === 'pricing.orders' ? priceOrder(client, message) : billOrder(pool, message))
  } catch (error) {
    console.log('failed', id, error instanceof SealMQError ? error.code : 'other')
    throw error
  }
  console.log('handled', id)
  await holdIfAsked('after', id)
}

const [timeLimit, grace] = [process.env.LIMIT_SECONDS, process.env.GRACE_SECONDS].map((text) => 1000 * Number(text))
await client.work(mailbox, observeHandler, { concurrency: 3, timeLimit, grace })
