// The database and the drivers with which the calls of sealmq/postgres are tested. calls_test.go sets up the database.
import { after, beforeEach } from 'node:test'
import createKnex from 'knex'
import { Pool } from 'pg'

export const observer = new Pool({ connectionString: process.env.DATABASE_URL })
after(() => observer.end())
beforeEach(() => observer.query('DELETE FROM sealmq.inbox; DELETE FROM sealmq.outbox; DELETE FROM charges'))

export const readValue = async (query) => Object.values((await observer.query(query)).rows[0])[0]
export const countRows = () =>
  readValue(`SELECT concat_ws(' ', (SELECT count(*) FROM sealmq.inbox), (SELECT count(*) FROM charges),
    (SELECT count(*) FROM sealmq.outbox))`)

export function openPg(connectionString) {
  const pool = new Pool({ connectionString })
  after(() => pool.end())
  const transact = async (work) => {
    const db = await pool.connect()
    await db.query('BEGIN')
    try {
      await work(db)
      await db.query('COMMIT')
    } finally {
      await db.query('ROLLBACK')
      db.release()
    }
  }
  const run = (db, sql) => db.query(sql)
  return { pool, transact, run, commit: (db) => run(db, 'COMMIT'), rollBack: (db) => run(db, 'ROLLBACK') }
}

export function openKnex(connection) {
  const pool = createKnex({ client: 'pg', connection, log: { warn() {} } })
  after(() => pool.destroy())
  const transact = (work) => pool.transaction(work)
  return {
    pool,
    transact,
    run: async (db, sql) => db.raw(sql),
    commit: (db) => db.commit(),
    rollBack: (db) => db.rollback(),
  }
}
