import { inRange, only, SealMQError } from '../client/error.js'
import { type Body, checkHeaders, checkTexts, copyBody } from '../client/send/draft.js'
import { propagate } from '../client/send/propagation.js'
import { type Content, formatHeaders } from '../envelope/content.js'
import type { Priority } from '../wire/index.js'
import { checkSchema, explainError, type KnexTransaction, type PgClient, queryOf } from './drivers.js'

export interface OutboxOptions {
  /**
   * Keeps the messages with the same destination and key in order, within a transaction and between transactions that
   * do not overlap. If they can overlap, update or lock the row that the key stands for before the send.
   */
  orderKey?: string
  contentType?: string
  headers?: Record<string, string>
  /** Delays delivery until this many ms after the call. */
  delay?: number
  /** The TTL in ms from the call, at least 60,000. */
  ttl?: number
  /** It cannot be combined with `orderKey`. */
  priority?: Priority
  /** The schema of the tables. The default is `sealmq`. */
  schema?: string
}

// A local setting lasts until its transaction ends, so the INSERT sees it only within one.
const MARK = `SELECT set_config('sealmq.in_transaction', 'on', true)`
const INSERT = `INSERT INTO {schema}.outbox (destination, body, order_key, content_type, headers, delay, ttl, priority)
SELECT ?::text, ?::bytea, ?::text, ?::text, ?::jsonb, ?::bigint * interval '1 millisecond',
  ?::bigint * interval '1 millisecond', ?::text
WHERE current_setting('sealmq.in_transaction', true) = 'on'`

/**
 * Adds a message for a mailbox or a topic to the outbox. It is sent if and only if the transaction commits. `db` is a
 * client of pg after `BEGIN`, or a transaction of Knex. The active span of OpenTelemetry becomes the parent of the
 * receiver's.
 *
 * It fails with `bad_request` outside a transaction or for an invalid message, and with `config` for a missing table or
 * grant. Roll the transaction back after any error.
 */
export async function send(
  db: PgClient | KnexTransaction,
  destination: string,
  body: Body,
  options: OutboxOptions = {},
): Promise<void> {
  only(options, ['orderKey', 'contentType', 'headers', 'delay', 'ttl', 'priority', 'schema'])
  checkTexts({ destination, ...options }, ['destination', 'orderKey', 'contentType', 'priority'])
  const query = queryOf(db, checkSchema(options.schema))
  const content: Content = { body: copyBody('a body', body), sent: 0n, headers: checkHeaders(options.headers) }
  const [delay, ttl] = (['delay', 'ttl'] as const).map((name) => inRange(name, options[name], 0, 2 ** 42))
  refuseInvalidHeaders(content)
  propagate(content, await findTraceHeaders())
  const headers = content.headers && JSON.stringify(content.headers)
  const { orderKey, contentType, priority } = options
  const values = [destination, content.body, orderKey, contentType, headers, delay, ttl, priority].map((v) => v ?? null)
  await query(MARK)
  const { rowCount } = await query(INSERT, values).catch((e) => Promise.reject(explainError(e, 'outbox')))
  if (rowCount === 0) {
    const hint = 'Pass a client of pg after BEGIN, or a transaction of Knex'
    throw new SealMQError('bad_request', 'the connection is not in a transaction, so nothing was sent', { hint })
  }
}

function refuseInvalidHeaders({ headers }: Content): void {
  try {
    if (headers) formatHeaders(headers)
  } catch (cause) {
    throw new SealMQError('bad_request', 'the message has invalid headers', { cause })
  }
}

let loading: Promise<typeof import('@opentelemetry/api')> | undefined

/** Returns the headers of the active span. A program without OpenTelemetry has none. */
async function findTraceHeaders(): Promise<Record<string, string>> {
  try {
    loading ??= import('@opentelemetry/api')
    const [api, headers] = [await loading, {}]
    api.propagation.inject(api.context.active(), headers)
    return headers
  } catch {
    return {}
  }
}
