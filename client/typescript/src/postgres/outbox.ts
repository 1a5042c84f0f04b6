import { inRange, only, SealMQError } from '../client/error.js'
import { type Body, checkHeaders, checkOrder, checkTexts, copyBody } from '../client/send/draft.js'
import { propagate } from '../client/send/propagation.js'
import { type Content, contentType as checkContentType, formatHeaders } from '../envelope/content.js'
import { BODY_MAX } from '../internal/limits.js'
import { DAY, MINUTE } from '../internal/time.js'
import { isPattern, type Priority } from '../wire/index.js'
import { checkSchema, explainError, type KnexTransaction, type PgClient, queryOf, stateOf } from './drivers.js'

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

/** Ten years, as PostgreSQL compares intervals. */
const TTL_MAX = 3600 * DAY

// A local setting lasts until its transaction ends, so the INSERT sees it only within one. Otherwise the INSERT asks
// for a setting that does not exist. The server then raises an error, which no wrapper can take for a success.
const OUTSIDE = 'the outbox of SealMQ needs a transaction'
const UNDEFINED_OBJECT = '42704'
const MARK = `SELECT set_config('sealmq.in_transaction', 'on', true)`
const INSERT = `INSERT INTO {schema}.outbox (destination, body, order_key, content_type, headers, delay, ttl, priority)
SELECT ?::text, ?::bytea, ?::text, ?::text, ?::jsonb, ?::bigint * interval '1 millisecond',
  ?::bigint * interval '1 millisecond', ?::text
WHERE current_setting(CASE current_setting('sealmq.in_transaction', true)
  WHEN 'on' THEN 'sealmq.in_transaction' ELSE '${OUTSIDE}' END) = 'on'`

/**
 * Adds a message for a mailbox or a topic to the outbox. It is sent if and only if the transaction commits. `db` is a
 * client of pg after `BEGIN`, a transaction of Knex, or a transaction's manager of TypeORM. The active span of
 * OpenTelemetry becomes the parent of the receiver's.
 *
 * An invalid message is refused with `bad_request` before any statement, so the transaction can go on. Roll it back
 * after any other error, such as `config` for a missing table or grant. Outside a transaction, the call fails with
 * `bad_request`.
 */
export async function send(
  db: PgClient | KnexTransaction,
  destination: string,
  body: Body,
  options: OutboxOptions = {},
): Promise<void> {
  only(options, ['orderKey', 'contentType', 'headers', 'delay', 'ttl', 'priority', 'schema'])
  checkTexts(options, ['orderKey', 'contentType', 'priority'])
  const query = queryOf(db, checkSchema(options.schema))
  const { orderKey, contentType, priority } = options
  checkDestination(destination)
  checkOrder(options)
  checkStorable('the ordering key', orderKey)
  const content: Content = { body: checkBody(body), sent: 0n, headers: checkHeaders(options.headers), contentType }
  checkDescription(content)
  const ttl = inRange('ttl', options.ttl, MINUTE, TTL_MAX)
  const delay = inRange('delay', options.delay, 0, (ttl ?? TTL_MAX) - 1)
  propagate(content, await findTraceHeaders())
  const headers = content.headers && JSON.stringify(content.headers)
  const values = [destination, content.body, orderKey, contentType, headers, delay, ttl, priority].map((v) => v ?? null)
  await query(MARK)
  await query(INSERT, values).catch((e) => Promise.reject(explainInsert(e, options.schema)))
}

// These checks apply the rules of the table's trigger, whose own refusal would abort the caller's transaction.

function checkDestination(destination: unknown): void {
  if (typeof destination !== 'string' || !isPattern(destination))
    throw new SealMQError('bad_request', 'the destination must be the name of a mailbox, or a topic')
}

/** Returns a copy of the body. */
function checkBody(body: Body): Buffer {
  if (typeof body === 'string' && !body.isWellFormed())
    throw new SealMQError('bad_request', 'the body is not valid Unicode')
  const copy = copyBody('a body', body)
  if (copy.length <= BODY_MAX) return copy
  throw new SealMQError('bad_request', `the body has ${copy.length} bytes, but the limit is ${BODY_MAX}`)
}

function checkDescription({ contentType, headers }: Content): void {
  try {
    if (contentType) checkContentType(contentType)
    if (headers) formatHeaders(headers)
  } catch (cause) {
    throw new SealMQError('bad_request', 'the message is invalid', { cause })
  }
  for (const value of Object.values(headers ?? {})) checkStorable('a header', value)
}

const isStorable = (text: string): boolean => text.isWellFormed() && !text.includes('\0')

function checkStorable(what: string, text = ''): void {
  if (!isStorable(text))
    throw new SealMQError('bad_request', `${what} has a NUL or a lone surrogate, which PostgreSQL cannot store`)
}

/** The errors of NOT NULL and CHECK have the row in their detail, so they must not become a cause. */
const ROW_QUOTING_STATES: unknown[] = ['23502', '23514']

function explainInsert(error: unknown, schema?: string): unknown {
  if (stateOf(error) === UNDEFINED_OBJECT && String(error).includes(OUTSIDE)) {
    const hint = "Pass a client of pg after BEGIN, a transaction of Knex, or the transaction's own manager of TypeORM"
    return new SealMQError('bad_request', 'the connection is not in a transaction, so nothing was sent', { hint })
  }
  if (ROW_QUOTING_STATES.includes(stateOf(error)))
    return new SealMQError('bad_request', `a constraint of the outbox has refused the message (${stateOf(error)})`)
  // TypeORM adds the values of a statement to its error, and so would put the body into the application's log.
  if (error instanceof Error) Reflect.deleteProperty(error, 'parameters')
  return explainError(error, 'outbox', schema)
}

let loading: Promise<typeof import('@opentelemetry/api')> | undefined

/** Returns the headers of the active span. A program without OpenTelemetry has none. */
async function findTraceHeaders(): Promise<Record<string, string>> {
  try {
    loading ??= import('@opentelemetry/api')
    const [api, headers] = [await loading, {} as Record<string, string>]
    api.propagation.inject(api.context.active(), headers)
    return Object.fromEntries(Object.entries(headers).filter(([, value]) => isStorable(String(value))))
  } catch {
    return {}
  }
}
