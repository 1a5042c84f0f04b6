import { isCode, only, PostponedError, SealMQError } from '../client/error.js'
import { heldOf, type Message } from '../client/recv/message.js'
import { ignore, onAbort } from '../client/wait.js'
import { SECOND } from '../internal/time.js'
import {
  beginTransaction,
  checkSchema,
  explainError,
  explainUnfinished,
  type KnexInstance,
  type PgPool,
  type Query,
  queryOf,
  stateOf,
  type Transaction,
} from './drivers.js'

const ISOLATIONS = ['read committed', 'repeatable read', 'serializable'] as const

export interface InboxOptions {
  /** The isolation level of the transaction. The default is that of the connection. */
  isolation?: (typeof ISOLATIONS)[number]
  /** The schema of the tables. The default is `sealmq`. */
  schema?: string
}

// This is claimSQL of the Go package client/postgres.
const CLAIM = `WITH former AS MATERIALIZED (SELECT current_setting('lock_timeout') AS timeout),
limited AS MATERIALIZED (SELECT set_config('lock_timeout', '100ms', true) FROM former),
added AS (INSERT INTO {schema}.inbox (key) SELECT ?::text FROM limited ON CONFLICT DO NOTHING RETURNING 1),
tagged AS (INSERT INTO {schema}.inbox (key) SELECT key FROM added, nullif(?::text, '') AS key WHERE key IS NOT NULL
  ON CONFLICT DO NOTHING)
SELECT n, set_config('lock_timeout', timeout, true), set_config('idle_in_transaction_session_timeout', coalesce(least(
  nullif(?::bigint, 0),
  nullif(1000 * extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval), 0)
), 0)::bigint::text, true)
FROM former, (SELECT count(*) AS n FROM added) AS counted`
// This is otherTagsSQL of that package.
const OTHER_TAGS = `SELECT count(*) FROM {schema}.inbox AS known JOIN {schema}.inbox AS tagged
  ON tagged.key > known.key || ' ' AND tagged.key < known.key || '!' AND tagged.handled_at = known.handled_at
WHERE known.key = ?::text AND tagged.key <> ?::text`
// A COMMIT runs the query of such a cursor. That fails, so the inbox's row cannot commit with a part of the work.
const FORBID_COMMIT = `DECLARE sealmq_inbox CURSOR WITH HOLD
FOR SELECT current_setting('the handler must leave the commit to handleOnce')`
// It fails if the transaction has failed or has ended. The drivers would report neither at the commit.
const ALLOW_COMMIT = 'CLOSE sealmq_inbox'

/** A lock timeout, a serialization failure and a deadlock each need another transaction with the same key. */
const LOCKED: unknown[] = ['55P03', '40001', '40P01']
/** The SQLSTATE of invalid data, a constraint, and a missing schema, table, column or grant. */
const WRONG_CALL = /^(22|23|3F|42)...$/
const POSTPONE_FOR = 10 * SECOND
const MAX_IDLE = 2 ** 31 - 1

/**
 * Calls `handler` in a transaction that also records the message in the inbox, and commits it unless the handler throws
 * or returns the message. If the message is recorded already, the handler is not called. Await it in the handler of
 * `work`, which then acknowledges the message after the commit. `pool` is a `Pool` of pg, or a Knex instance.
 *
 * If the inbox has another body under the message's idempotency key, the call makes the message a dead letter, and
 * throws `id_conflict`; see `Message.inboxTag`.
 *
 * The handler must not end the transaction. It sends onward with `send` of this module, and never with a client: a
 * restore of the cluster can undo such a send, and the inbox would then skip the message.
 *
 * If the database or the pool fails before the handler has begun, or has not answered by the time limit, the call
 * postpones the message for ten seconds without a failure, and throws `unavailable`. So it does if another transaction
 * has recorded the message, and does not end within 100 ms. A wrong call, as without the table or its grant, fails.
 *
 * Give `work` a `timeLimit`. The database then ends a transaction that has been idle for that limit and the grace
 * period, which frees the locks of a worker that has lost its machine.
 */
export async function handleOnce<T>(
  pool: PgPool<T> | KnexInstance<T>,
  message: Message,
  handler: (db: T) => unknown,
  options: InboxOptions = {},
): Promise<void> {
  only(options, ['isolation', 'schema'])
  const [{ isolation }, schema] = [options, checkSchema(options.schema)]
  if (isolation !== undefined && !ISOLATIONS.includes(isolation))
    throw new SealMQError('bad_request', `the option isolation must be one of: ${ISOLATIONS.join(', ')}`)
  if (typeof message?.inboxKey !== 'string' || typeof handler !== 'function')
    throw new SealMQError('bad_request', 'handleOnce needs a pool, a message and a function')
  const preparing = prepareJob(beginTransaction(pool), message, schema, isolation)
  const transaction = await awaitDatabase(message, preparing, options.schema)
  if (!transaction) return
  try {
    const query = queryOf(transaction.db, schema)
    await handler(transaction.db as T)
    if (isReturned(message)) return message.signal.throwIfAborted()
    await query(ALLOW_COMMIT).catch((cause) => Promise.reject(explainUnfinished(cause)))
    await transaction.commit()
  } finally {
    await transaction.end()
  }
}

/** Runs the statements that precede the handler. For a duplicate, it ends the transaction and returns nothing. */
async function prepareJob(
  beginning: Promise<Transaction>,
  message: Message,
  schema: string,
  isolation?: string,
): Promise<Transaction | undefined> {
  const transaction = await beginning
  try {
    const query = queryOf(transaction.db, schema)
    if (isolation) await query(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
    if (await claimKey(query, message)) {
      await query(FORBID_COMMIT)
      return transaction
    }
    await refuseOtherBody(query, message)
  } catch (e) {
    await transaction.end()
    throw e
  }
  await transaction.end()
  return undefined
}

/** Waits for `prepareJob`, and postpones the message if the database fails or outlasts the job's time limit. */
async function awaitDatabase(message: Message, preparing: Promise<Transaction | undefined>, schema?: string) {
  const signal = heldOf(message)?.signal
  const overdue = Promise.withResolvers<never>()
  // If the signal is aborted already, the job has used up its time, and not the database.
  const unwatch = onAbort(signal?.aborted ? undefined : signal, () => {
    if (isCode(signal?.reason, 'timeout')) overdue.reject(new Error('the database has not answered in time'))
  })
  try {
    return await Promise.race([preparing, overdue.promise])
  } catch (e) {
    preparing.then((late) => late?.end(), ignore)
    if (isCode(e, 'id_conflict')) message.reject?.({ final: true, cause: e }).catch(ignore)
    if (e instanceof SealMQError || e instanceof TypeError || WRONG_CALL.test(`${stateOf(e)}`))
      throw explainError(e, 'inbox', schema)
    message.retry?.({ delay: POSTPONE_FOR }).catch(ignore) // The first verdict counts, so the error adds no failure.
    throw explainPostponement(e)
  } finally {
    unwatch()
  }
}

function explainPostponement(cause: unknown): PostponedError {
  const state = stateOf(cause)
  if (LOCKED.includes(state)) {
    const hint = 'If its worker has lost its machine, that lasts until PostgreSQL ends the transaction'
    return new PostponedError('another transaction has locked its inbox key', hint, cause)
  }
  // The text of an error can have names, but its SQLSTATE or system code has none.
  const code = typeof state === 'string' && /^\w+$/.test(state) ? state : 'no answer'
  const hint = "Check the database, and the pool's address, password and size"
  return new PostponedError(`the inbox's database cannot be used (${code})`, hint, cause)
}

/** Whether the message is going to come again, because the handler has asked for that. */
function isReturned(message: Message): boolean {
  const held = heldOf(message)
  return (held?.verdict ?? held?.intended)?.kind === 'nack'
}

/** Inserts the message's key into the inbox, and reports whether it is new. */
async function claimKey(query: Query, message: Message): Promise<boolean> {
  const endsBy = heldOf(message)?.graceEnds
  const idle = endsBy ? Math.min(Math.ceil(Math.max(endsBy - performance.now(), SECOND)), MAX_IDLE) : 0
  const { rows } = await query(CLAIM, [message.inboxKey, nameTagRow(message), idle])
  return Number(rows[0].n) > 0
}

/** Returns the row that records the message's inbox tag, or '' if it has none. */
const nameTagRow = ({ inboxKey, inboxTag }: Message): string => (inboxTag ? `${inboxKey} ${inboxTag}` : '')

/** Throws if the known key was recorded with another tag. Without two tags, it cannot tell. */
async function refuseOtherBody(query: Query, message: Message): Promise<void> {
  if (!message.inboxTag) return
  const { rows } = await query(OTHER_TAGS, [message.inboxKey, nameTagRow(message)])
  if (Number(rows[0].count) === 0) return
  const hint = 'If the message is new work, send it under a new key. Then discard this dead letter'
  throw new SealMQError('id_conflict', 'the inbox has handled another body under this idempotency key', { hint })
}
