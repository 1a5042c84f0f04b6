// The sending call of sealmq/postgres with pg, Knex and TypeORM.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { after, describe, test } from 'node:test'
import { inspect } from 'node:util'
import { send } from 'sealmq/postgres'
import { DataSource } from 'typeorm'
import { countRows, observer, openKnex, openPg, readValue } from './site.js'

const { DATABASE_URL, POOLER_URL, ODD_SCHEMA, SERVER_LOG, MESSAGES } = process.env
const { accepted, refused } = JSON.parse(
  readFileSync(MESSAGES, 'utf8').replace(/\{(.)\*(\d+)\}/g, (_, letter, count) => letter.repeat(count)),
)
const orm = await new DataSource({ type: 'postgres', url: DATABASE_URL }).initialize()
after(() => orm.destroy())

const openTypeORM = () => ({
  pool: orm.manager,
  transact: (work) => orm.transaction(work),
  run: (db, sql) => db.query(sql),
})

const sendSample = (db, { destination = 'a', body = '', order_key, content_type, ...options }) =>
  send(db, destination, body, { orderKey: order_key, contentType: content_type, ...options })

function assertHidden(text, secret) {
  const bytes = Buffer.from(secret)
  for (const form of [secret, bytes.toString('hex'), inspect(bytes)]) assert.ok(!text.includes(form), text)
}

for (const [name, open, url] of [
  ['pg', openPg, DATABASE_URL],
  ['pg through PgBouncer', openPg, POOLER_URL],
  ['Knex', openKnex, DATABASE_URL],
  ['TypeORM', openTypeORM],
]) {
  describe(name, () => {
    const { pool, transact, run } = open(url)

    test('text and bytes are stored unchanged, and only by a commit', async () => {
      const bodies = ['', JSON.stringify({ path: 'C:\\new\\table', text: '"ä"\n?' }), '\\x00', Uint8Array.of(0, 255)]
      await transact(async (db) => {
        for (const body of bodies) await send(db, 'a', body)
      })
      await assert.rejects(transact((db) => send(db, 'a', 'undone').then(() => assert.fail())))
      const { rows } = await observer.query('SELECT body FROM sealmq.outbox ORDER BY id')
      assert.deepEqual(
        rows.map((row) => row.body),
        bodies.map((body) => Buffer.from(body)),
      )
    })

    test('options become columns', async () => {
      await transact(async (db) => {
        await send(db, 'a', '', { orderKey: 'k', contentType: 'a/b', headers: { note: '"ä"?' } })
        await send(db, 'b.>', '', { delay: 1500, ttl: 400 * 86_400_000, priority: 'high' })
      })
      const rows = await readValue(`SELECT string_agg(concat_ws(' ', destination, order_key, content_type,
        headers->>'note', delay, ttl, priority), ', ' ORDER BY id) FROM sealmq.outbox`)
      assert.equal(rows, 'a k a/b "ä"?, b.> 00:00:01.5 9600:00:00 high')
    })

    test('a send names what is wrong', async () => {
      for (const [expected, destination, body, options] of [
        [/^bad_request.*destination must be/s, 'Orders', 'secret'],
        [/^bad_request.*ttl must be/s, 'a', 'secret', { ttl: 1000 }],
        [/^bad_request.*JSON\.stringify/, 'a', { secret: 1 }],
        [/^bad_request.*header/, 'a', 'secret', { headers: { h: 1 } }],
        [/^bad_request.*key/, 'a', 'secret', { key: 'k' }],
        [/^config.*sealmq outbox init --schema 'My "box"'/s, 'a', 'secret', { schema: 'My "box"' }],
      ]) {
        await assert.rejects(
          transact((db) => send(db, destination, body, options)),
          (e) => expected.test(e.message) && !/[^{]secret/.test(e.message),
        )
      }
      assert.equal(await countRows(), '0 0 0')
    })

    test('a send outside a transaction fails, also beside or after one', async () => {
      const refuse = () => assert.rejects(send(pool, 'a', 'alone'), /^SealMQError: bad_request.*not in a transaction/)
      await refuse()
      await transact((db) => send(db, 'a', 'joined').then(refuse))
      await refuse()
      assert.equal(await countRows(), '0 0 1')
      assertHidden(readFileSync(SERVER_LOG, 'utf8'), 'alone')
    })

    test('an invalid message leaves the transaction intact', async () => {
      await transact(async (db) => {
        for (const [cause, samples] of [...Object.entries(refused), ['body', [{ body: 'a\ud800' }]]]) {
          const expected = { code: 'bad_request', message: new RegExp(cause) }
          for (const sample of samples) await assert.rejects(sendSample(db, sample), expected, inspect(sample))
        }
        for (const sample of accepted) await sendSample(db, sample)
      })
      assert.equal(await countRows(), `0 0 ${accepted.length}`)
    })

    test('a send works in another schema, and with the tables of version 1', async () => {
      for (const schema of [ODD_SCHEMA, 'version1']) {
        await transact((db) => send(db, 'here', '', { schema }))
        const table = `"${schema.replaceAll('"', '""')}".outbox`
        assert.equal((await observer.query(`DELETE FROM ${table} WHERE destination = 'here'`)).rowCount, 1)
      }
    })

    test('the server logs no content of a failed send', async () => {
      for (const [logged, statement, code] of [
        ['"sealmq.outbox" does not exist', 'ALTER TABLE sealmq.outbox RENAME TO absent', 'config'],
        ['permission denied', 'SET LOCAL ROLE pg_monitor', 'config'],
        ['read-only transaction', 'SET TRANSACTION READ ONLY', '25006'],
        ['transaction is aborted', 'SELECT 1/0', '25P02'],
        [
          'duplicate key',
          `INSERT INTO sealmq.outbox (id, destination, body) OVERRIDING SYSTEM VALUE
            SELECT nextval('sealmq.outbox_id_seq') + 1, 'a', ''`,
          '23505',
        ],
      ]) {
        const start = readFileSync(SERVER_LOG).length
        const error = await transact(async (db) => {
          await run(db, statement).catch(() => {})
          await send(db, 'a', 'confidential', { headers: { note: 'confidential' } })
        }).catch((e) => e)
        const log = readFileSync(SERVER_LOG).subarray(start).toString()
        assert.equal(error.code, code)
        assert.ok(log.includes(logged), log)
        assertHidden(log + inspect(error), 'confidential')
      }
    })
  })
}
