// What the two calls need of pg and of Knex.
import { SealMQError, shellWord } from '../client/error.js'
import { ignore } from '../client/wait.js'

/** A `Client` or `PoolClient` of pg. */
export interface PgClient {
  query(text: string, values?: unknown[]): Promise<unknown>
}

/** A `Pool` of pg, whose clients have the type `T`. */
export interface PgPool<T> {
  readonly totalCount: number
  connect(): Promise<T>
  connect(callback: (error: Error | undefined, client: T | undefined, done: () => void) => void): void
}

/** A `Knex.Transaction`. */
export interface KnexTransaction {
  readonly executionPromise: Promise<unknown>
  raw(sql: string, bindings: unknown): unknown
}

/** A `Knex`, whose transactions have the type `T`. */
export interface KnexInstance<T> {
  transactionProvider(): () => Promise<T>
}

interface Result {
  command: string
  rowCount: number
  rows: Record<string, unknown>[]
}

/** Runs a statement that has a `?` for each value. */
export type Query = (statement: string, values?: unknown[]) => Promise<Result>

const has = (db: unknown, method: string): boolean => typeof (db as Record<string, unknown>)?.[method] === 'function'
const isKnex = (db: unknown): boolean => has(db, 'transactionProvider')

export function checkSchema(schema: unknown = 'sealmq'): string {
  if (typeof schema !== 'string' || !schema) throw new SealMQError('bad_request', 'the option schema must be a name')
  return `"${schema.replaceAll('"', '""')}"`
}

/** Returns the function that runs statements on a connection or a transaction. It replaces `{schema}` in them. */
export function queryOf(db: unknown, schema: string): Query {
  if (isKnex(db)) {
    const name = schema.replaceAll('?', '\\?')
    return async (statement, values = []) =>
      (await (db as KnexTransaction).raw(qualify(statement, name), values)) as Result
  }
  if (!has(db, 'query')) throw new SealMQError('bad_request', 'the database must be from pg or from Knex')
  return (statement, values = []) => {
    let count = 0
    const numbered = statement.replaceAll('?', () => `$${++count}`)
    return (db as PgClient).query(qualify(numbered, schema), values) as Promise<Result>
  }
}

const qualify = (statement: string, schema: string): string => statement.replaceAll('{schema}', () => schema)

/** A transaction that `handleOnce` has begun. */
export interface Transaction {
  /** What the handler gets. */
  db: unknown
  commit(): Promise<void>
  /** Rolls back unless the transaction has committed, and returns the connection to its pool. It never fails. */
  end(): Promise<void>
}

export function beginTransaction(pool: unknown): Promise<Transaction> {
  if (isKnex(pool) && !(pool as { isTransaction?: boolean }).isTransaction) return beginInKnex(pool as Knex)
  if (has(pool, 'connect') && 'totalCount' in (pool as object)) return beginInPg(pool as PgPool<PooledClient>)
  const detail = 'handleOnce commits its own transaction, so it needs a pool, and not a transaction or a connection'
  throw new SealMQError('bad_request', detail, { hint: 'Pass a Pool of pg, or a Knex instance' })
}

interface PooledClient extends PgClient {
  on(event: 'error', listener: () => void): unknown
  off(event: 'error', listener: () => void): unknown
  release(destroy?: boolean): void
}

async function beginInPg(pool: PgPool<PooledClient>): Promise<Transaction> {
  const db = await pool.connect()
  let isOpen = true
  db.on('error', ignore) // Otherwise a connection that ends between two statements would end the process.
  const end = async () => {
    const isUsable = !isOpen || (await db.query('ROLLBACK').then(Boolean, () => false))
    if (isUsable) db.off('error', ignore)
    db.release(!isUsable)
  }
  const commit = async () => {
    const { command } = (await db.query('COMMIT')) as Result
    isOpen = false
    if (command !== 'COMMIT') throw explainUnfinished()
  }
  try {
    await db.query('BEGIN')
  } catch (e) {
    await end()
    throw e
  }
  return { db, commit, end }
}

type Knex = KnexInstance<KnexTransaction & { commit(): unknown; rollback(): unknown; isCompleted(): boolean }>

async function beginInKnex(knex: Knex): Promise<Transaction> {
  const db = await knex.transactionProvider()()
  const commit = async () => {
    await db.commit()
    await db.executionPromise // Only this has the error of the COMMIT.
  }
  const end = async () => {
    if (!db.isCompleted()) await Promise.resolve(db.rollback()).catch(ignore)
  }
  return { db, commit, end }
}

/** The error for a handler that has returned, although its transaction cannot commit. */
export const explainUnfinished = (cause?: unknown): SealMQError =>
  new SealMQError('bad_request', 'the transaction of the handler has failed or has ended', {
    cause,
    hint: 'Let errors of the database pass or use a savepoint, and leave the commit to handleOnce',
  })

/** The SQLSTATE of an error of the server. */
export const stateOf = (error: unknown): unknown => (error as { code?: unknown } | undefined)?.code

/** Adds a code and a hint to the errors of a statement on the outbox or the inbox, as far as it knows them. */
export function explainError(cause: unknown, table: string, schema = 'sealmq'): unknown {
  const command = schema === 'sealmq' ? 'sealmq outbox init' : `sealmq outbox init --schema ${shellWord(schema)}`
  switch (stateOf(cause)) {
    case '42P01':
    case '3F000': {
      const hint = `Create it with ${command}, or name its schema with the option schema`
      return new SealMQError('config', `the database has no ${table} in this schema`, { cause, hint })
    }
    case '42501': {
      const hint = `Grant that with: ${command} --app-role ROLE`
      return new SealMQError('config', `the database's role may not use the ${table}`, { cause, hint })
    }
  }
  return cause
}
