// The compiler checks that the calls take Knex's types. calls.test.js runs them.
import type { Knex } from 'knex'
import type { Message } from 'sealmq'
import { handleOnce, send } from 'sealmq/postgres'

export async function billWithKnex(knex: Knex, message: Message) {
  await handleOnce(knex, message, async (db) => {
    await db('charges').insert({ id: message.id })
    await send(db, 'invoices.>', message.body)
  })
  // @ts-expect-error: A Knex instance is no transaction.
  await send(knex, 'invoices.>', message.body)
}
