import { SETTINGS } from '../internal/schema.js'

/** The result codes, indexed by number: name, outcome, and whether the same request may succeed later. */
export const CODES = [
  ['ok', 'definite', false],
  ['internal', 'unknown', false],
  ['bad_request', 'definite', false],
  ['unsupported_version', 'definite', false],
  ['unsupported', 'definite', false],
  ['too_large', 'definite', false],
  ['unauthenticated', 'definite', false],
  ['permission_denied', 'definite', false],
  ['not_found', 'definite', false],
  ['exists', 'definite', false],
  ['precondition_failed', 'definite', false],
  ['not_leader', 'definite', true],
  ['unavailable', 'definite', true],
  ['overloaded', 'definite', true],
  ['rate_limited', 'definite', true],
  ['full', 'definite', true],
  ['shutting_down', 'definite', true],
  ['timeout', 'unknown', true],
  ['leadership_lost', 'unknown', true],
  ['clock_skew', 'definite', false],
  ['session_unknown', 'definite', true],
  ['session_limit', 'definite', false],
  ['mailbox_gone', 'definite', false],
  ['id_conflict', 'definite', false],
  ['id_too_old', 'definite', false],
  ['lease_lost', 'definite', false],
  ['no_key', 'definite', false],
  ['plain_refused', 'definite', false],
  ['wrong_cluster', 'definite', false],
  ['idle', 'definite', true],
  ['expired', 'definite', false],
  ['paused', 'definite', true],
  ['predecessor_failed', 'definite', false],
  ['position_gone', 'definite', false],
  ['receipt_mailbox', 'definite', false],
  ['receipt_undeliverable', 'definite', false],
] as const

export const NACK = { no_key: 1, bad_seal: 2, no_session: 3, retry: 4, retry_after: 5, reject: 6, release: 7 } as const

/** The option numbers of each message. */
export const OPTION = {
  hello: { sessions: 1, unsaved: 2, instance: 8 },
  certificate_get: { unsaved: 1 },
  certificate_get_reply: { authority: 1 },
  hello_reply: { urgent_renewal: 1, recovery: 8 },
  ping: { slot: 1 },
  pong: { interval: 1, held: 2 },
  failure: { hint: 1, oldest: 9 },
  header: { order_key: 1, not_before: 2, priority: 3, shared: 4, piece: 5, large: 6, receipt: 7 },
  nack: { final: 1 },
  lease_reply: { dead: 1, requeued: 2 },
  send_reply: { strict: 2 },
  mailbox_info: { settings: 1, ended: 2, pieces: 6, receipts: 7, order: 18, retained: 20, rate_too_low: 41 },
  dead: { failed: 1, id: 2 },
  scheduled: { id: 1 },
  browse: { replay: 1, created: 2, strict: 3 },
  browsed: { id: 1, last_error: 2 },
  piece_get: { unleased: 1 },
  send: { lineage: 1 },
  send_item: { life: 1, due: 2, reply_route: 4, caller_wait: 5 },
  pull: { parts: 9, reply_route: 10 },
  subscribe: { workers: 1 },
  /** Of pull, subscribe and pattern_subscribe. */
  receive: { receipts: 7 },
  deliver_item: { history: 3 },
  origin: { principal: 1, lineage: 2 },
  mailbox_list: { topic: 1 },
  mailbox_set: { life: 1, consent: 2, extension: 3 },
  mailbox_ensure_item: { consent: 1, extension: 2 },
  key_lookup_item: { extension: 1 },
  key_record_publish: { lineage: 2 },
  resolve_reply: {
    lineage: 3,
    backoff: 4,
    life: 5,
    keys: 6,
    may_replace: 7,
    opens: 8,
    short_ttl: 12,
    consent: 13,
    strict: 18,
    extension: 19,
    held: 24,
    sqs_rules: 28,
  },
} as const

export const CLIENT_KNOWS = { paused: 1n, predecessor: 2n, longTtl: 4n, shared: 512n } as const
/** The capabilities that the client requires of every node. */
export const NODE_KNOWS = {
  orderingKey: 1n,
  delay: 2n,
  priority: 4n,
  life: 16n,
  sendMany: 32n,
  patterns: 256n,
  fanout: 512n,
  ensure: 1024n,
  receipts: 2048n,
} as const

export { OPENS } from '../internal/schema.js'

/** The numbers of the mailbox settings for the TTL, the place of the private keys, receipts, and how long keys last. */
export const SETTING_LIFE = SETTINGS.ttl.number
export const SETTING_KEYS = SETTINGS.keys.number
export const SETTING_RECEIPTS = SETTINGS.receipts.number
export const SETTING_KEYS_LAST = SETTINGS.keysLast.number
/** The values of `SETTING_KEYS`. */
export const KEYS = { unset: 0, cluster: 1, local: 2 } as const
/** The values of `SETTING_KEYS_LAST`. */
export const KEYS_LAST = { default: 0, ttl: 1, year: 2 } as const

/** Returns the time of the restore that began an incarnation, in Unix ms, or 0 if there was no restore. */
export const restoredAt = (incarnation: bigint): number => Number(incarnation / 1_000_000_000n) * 1000
