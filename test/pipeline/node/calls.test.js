// The receiving call of sealmq/postgres with pg and Knex.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { after, describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Pool } from 'pg'
import { handleOnce, send } from 'sealmq/postgres'
import { startCluster } from 'sealmq/testing'
import { countRows, observer, openKnex, openPg, readValue } from './site.js'

const { DATABASE_URL, POOLER_URL, ODD_SCHEMA } = process.env
const cluster = await startCluster()
const billing = await cluster.client('billing', { quiet: true })
after(() => cluster.close())

/** Returns a new mailbox with one message. */
async function fillMailbox() {
  const mailbox = randomUUID()
  await billing.ensureMailbox(mailbox, { settings: { failures: 1 } })
  await billing.send(mailbox, 'order')
  return mailbox
}

/** Lets a worker handle the message of a mailbox, and returns its fate and the handler's error. */
async function deliver(mailbox, handler, options) {
  const stop = new AbortController()
  let error
  const handle = (message) =>
    handler(message)
      .catch((e) => {
        error = e
        throw e
      })
      .finally(() => stop.abort())
  await billing.work(mailbox, handle, { ...options, signal: stop.signal })
  const { ready, delayed, dead } = await billing.showMailbox(mailbox)
  return { fate: dead ? 'failed' : delayed ? 'postponed' : ready ? 'returned' : 'acknowledged', error }
}

const receiveOne = async (mailbox) => (await billing.receive(mailbox, { wait: 60_000 }))[0]

for (const [name, open, url] of [
  ['pg', openPg, DATABASE_URL],
  ['pg through PgBouncer', openPg, POOLER_URL],
  ['Knex', openKnex, DATABASE_URL],
]) {
  describe(name, () => {
    const { pool, transact, run, commit, rollBack } = open(url)
    const charge = async (db) => {
      await run(db, 'INSERT INTO charges VALUES (gen_random_uuid())')
      await send(db, 'invoices', 'paid')
    }

    test('a message takes effect once, also in another schema', async () => {
      const message = await receiveOne(await fillMailbox())
      for (const schema of [undefined, undefined, ODD_SCHEMA, ODD_SCHEMA]) {
        await handleOnce(pool, message, charge, { schema })
      }
      await transact((db) => send(db, 'a', '', { schema: ODD_SCHEMA }))
      assert.equal(await countRows(), '1 2 2')
      assert.equal(await readValue('SELECT key FROM sealmq.inbox'), message.inboxKey)
    })

    test('another body under a known key becomes a dead letter', async () => {
      const mailbox = randomUUID()
      await billing.ensureMailbox(mailbox)
      await billing.send(mailbox, 'refunded', { key: 'order-17' })
      const refund = await receiveOne(mailbox)
      await refund.release()
      const paid = { inboxKey: refund.inboxKey, inboxTag: 'a'.repeat(32) }
      for (const copy of [paid, paid, { inboxKey: paid.inboxKey }]) await handleOnce(pool, copy, charge)
      const { fate, error } = await deliver(mailbox, (message) => handleOnce(pool, message, charge))
      assert.deepEqual([fate, error.code], ['failed', 'id_conflict'])
      await observer.query("DELETE FROM sealmq.inbox WHERE key LIKE '% % % %'")
      await handleOnce(pool, refund, charge)
      assert.equal(await countRows(), '1 1 1')
    })

    for (const [end, fate, finish] of [
      ['an error', 'failed', () => assert.fail()],
      ['an error that was caught', 'failed', (db) => run(db, 'SELECT 1/0').catch(() => {})],
      ['a commit of the handler', 'failed', commit],
      ['a rollback', 'failed', rollBack],
      ['a new transaction', 'failed', (db) => run(db, 'ROLLBACK; BEGIN')],
      ['a commit that fails', 'failed', (db) => run(db, "INSERT INTO charges VALUES ('twice'), ('twice')")],
      ['a lost connection', 'failed', (db) => run(db, 'SELECT pg_terminate_backend(pg_backend_pid())').catch(() => {})],
      ['a retry', 'postponed', (_, message) => message.retry({ delay: 60_000 })],
    ]) {
      test(`after ${end}, the message is neither recorded nor acknowledged`, async () => {
        const result = await deliver(await fillMailbox(), (message) =>
          handleOnce(pool, message, (db) => charge(db).then(() => finish(db, message))),
        )
        assert.equal(result.fate, fate)
        assert.equal(await countRows(), '0 0 0')
      })
    }

    test('handleOnce names what is wrong', async () => {
      const message = await receiveOne(await fillMailbox())
      await transact((db) => assert.rejects(handleOnce(db, message, charge), /needs a pool/))
      await assert.rejects(handleOnce(pool, message, charge, { schema: 'other' }), /outbox init --schema other/)
      await assert.rejects(handleOnce(pool, message, charge, { isolation: 'x; DROP' }), /isolation must be/)
      assert.equal(await countRows(), '0 0 0')
    })

    if (url === DATABASE_URL) {
      test('an outage of the database postpones the message', async () => {
        const absent = Object.assign(new URL(url), { pathname: '/absent' }).href
        const readOnly = `${url}&options=${encodeURIComponent('-c default_transaction_read_only=on')}`
        for (const [address, code] of [
          [absent, '3D000'],
          [readOnly, '25006'],
        ]) {
          const broken = open(address).pool
          const { fate, error } = await deliver(await fillMailbox(), (m) => handleOnce(broken, m, charge))
          assert.equal(fate, 'postponed')
          assert.match(error.detail, new RegExp(`database cannot be used .${code}`))
        }
        const { fate } = await deliver(await fillMailbox(), (m) => handleOnce(pool, m, charge, { schema: 'other' }))
        assert.equal(fate, 'failed')
      })
    }

    for (const isolation of ['read committed', 'repeatable read', 'serializable']) {
      test(`a locked key postpones its message under ${isolation}`, async () => {
        const mailbox = await fillMailbox()
        const first = await receiveOne(mailbox)
        await first.release()
        const handleAgain = (message) => handleOnce(pool, message, charge, { isolation })
        let result
        const hold = async () => (result = await deliver(mailbox, handleAgain))
        await handleOnce(pool, { inboxKey: first.inboxKey }, hold)
        assert.equal(result.fate, 'postponed')
        assert.match(result.error.message, /locked its inbox key/)
        assert.deepEqual(await billing.receive(mailbox, { wait: 500 }), [])
        assert.equal(await countRows(), '1 0 0')
      })
    }

    test('the handler has no short lock timeout, and its transaction may be idle for its limit and grace', async () => {
      const settings = []
      const readSettings = async (db) => {
        const { rows } = await run(
          db,
          `SELECT current_setting('lock_timeout') AS lock, current_setting('transaction_isolation') AS isolation,
            ceil(extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval) / 60) AS minutes`,
        )
        settings.push(Object.values(rows[0]).join())
      }
      await deliver(await fillMailbox(), (m) => handleOnce(pool, m, readSettings))
      const limits = { timeLimit: 300_000, grace: 120_000 }
      await deliver(
        await fillMailbox(),
        (m) => handleOnce(pool, m, readSettings, { isolation: 'serializable' }),
        limits,
      )
      assert.deepEqual(settings, ['0,read committed,0', '0,serializable,7'])
    })

    test('the database ends the transaction of a job that hangs, and the process survives that', async () => {
      const mailbox = await fillMailbox()
      const { promise: hang, resolve: wake } = Promise.withResolvers()
      let handling
      const handle = (message) => (handling = handleOnce(pool, message, (db) => charge(db).then(() => hang)))
      await assert.rejects(billing.work(mailbox, handle, { timeLimit: 1000, grace: 1000 }), { code: 'timeout' })
      while (await readValue("SELECT count(*) > 0 FROM pg_stat_activity WHERE state = 'idle in transaction'")) {
        await sleep(100)
      }
      await sleep(100)
      wake()
      await assert.rejects(handling, /time limit/)
      assert.equal(await countRows(), '0 0 0')
    })
  })
}

test('a pool that outlasts the time limit postpones the message, and gets its connection back', async () => {
  const pool = new Pool({ connectionString: DATABASE_URL, max: 1 })
  const only = await pool.connect()
  const { fate } = await deliver(await fillMailbox(), (m) => handleOnce(pool, m, assert.fail), { timeLimit: 1000 })
  only.release()
  await pool.query('SELECT')
  await pool.end()
  assert.equal(fate, 'postponed')
  assert.equal(await countRows(), '0 0 0')
})

test('a client outside a transaction sends nothing, even after one', async () => {
  const db = await observer.connect()
  await db.query('BEGIN')
  await send(db, 'a', 'committed')
  await db.query('COMMIT')
  await assert.rejects(send(db, 'a', 'alone'), /not in a transaction/).finally(() => db.release())
  assert.equal(await countRows(), '0 0 1')
})

test('the active trace continues if the headers have room for it', async () => {
  const { recordInto, registerProvider } = await import('../../../client/typescript/test/telemetry.js')
  const provider = recordInto([])
  registerProvider(provider)
  const traceId = await provider.getTracer('test').startActiveSpan('request', async (span) => {
    await openPg(DATABASE_URL).transact(async (db) => {
      await send(db, 'a', '')
      await send(db, 'a', '', { headers: { note: 'x'.repeat(1000) } })
    })
    return span.spanContext().traceId
  })
  const traces = await readValue(
    "SELECT array_agg(substr(headers->>'traceparent', 4, 32) ORDER BY id) FROM sealmq.outbox",
  )
  assert.deepEqual(traces, [traceId, null])
})
