// Code generated from internal/schema by "make generate". DO NOT EDIT.

/** The settings of a mailbox. Durations are in ms. The number 0 selects the default, which for limits is no limit. */
export interface MailboxSettings {
  /**
   * How long a message is kept before it expires. Only the owner can set more than the default.
   * Default: 14d. Range: 1m to 400d.
   */
  ttl?: number
  /**
   * The visibility timeout for receivers that do not set their own.
   * Default: 30s. Range: 1s to 12h.
   */
  lease?: number
  /**
   * The number of failures after which a message is dead-lettered.
   * Default: 20.
   */
  failures?: number
  /**
   * The maximum number of messages, in any state.
   * Default: none.
   */
  maxMessages?: number
  /**
   * The maximum total size of the sealed messages.
   * Default: none.
   */
  maxBytes?: number
  /**
   * What a full mailbox does when a message arrives.
   * Default: reject.
   */
  overflow?: 'reject' | 'drop-oldest'
  /**
   * The operations that are paused.
   * Default: none.
   */
  pause?: 'none' | 'send' | 'receive' | 'both'
  /**
   * The retry delay after the first failure. It doubles with each further failure.
   * Default: 1s. Range: 100ms to 12h.
   */
  backoff?: number
  /**
   * The maximum retry delay.
   * Default: 5m. Range: 100ms to 12h.
   */
  backoffMax?: number
  /**
   * The minimum time for which an idempotency key is remembered.
   * Default: 10m. Range: 10m to 7d.
   */
  dedupWindow?: number
  /**
   * How long a dead letter is kept, counted from when it became one.
   * Default: 14d. Range: 1m to 14d.
   */
  deadKeep?: number
  /**
   * Where the private keys are stored. Only the owner can change it. In the cluster, they are sealed to the owner's
   * identity. Local keys are only on the owner's hosts. Only a new mailbox can be set to local.
   * Default: cluster.
   */
  keys?: 'cluster' | 'local'
  /**
   * How long a message can wait before monitoring reports the mailbox as unhealthy.
   * Default: 10m. Range: 1s to 400d.
   */
  targetAge?: number
  /**
   * The message formats that all receivers support and senders may use. Only the owner can change it. The cluster's
   * own receipts are accepted only if receipts is listed by name.
   * Default: none.
   */
  opens?: (keyof typeof OPENS)[]
  /**
   * Which messages are handled in order, one at a time: those with the same ordering key, or all (strict).
   * Default: key.
   */
  order?: 'key' | 'strict'
  /**
   * What the messages behind a dead letter with the same ordering key do. With hold, they wait until it is requeued,
   * discarded or expired.
   * Default: hold.
   */
  onDead?: 'hold' | 'continue'
  /**
   * How long acknowledged messages are retained for replay. Only the owner can enable or lengthen it. They never
   * stay beyond their TTL. Whoever steals the owner's keys in that time can read them.
   * Default: none. Range: 1m to 400d.
   */
  keep?: number
  /**
   * The maximum number of retained messages. Only the owner can raise it. The oldest are deleted first.
   * Default: none.
   */
  keepMessages?: number
  /**
   * The maximum total size of the retained messages. Only the owner can raise it.
   * Default: none.
   */
  keepBytes?: number
  /**
   * Whether receivers sign the receipts that senders ask for. Only the owner can change it. A signed receipt proves
   * to a third party that the owner got the message, and cannot be withdrawn.
   * Default: unsigned.
   */
  receipts?: 'unsigned' | 'signed'
  /**
   * Whether the cluster records who sends and reads which messages. Only an operator can then turn it off, or delete
   * the mailbox.
   * Default: none.
   */
  audit?: 'none' | 'access'
  /**
   * How long senders can send while the owner is away. Only the owner can change it. With ttl, that is the mailbox's
   * TTL, which must be above 30d. With ttl or 1y, all messages of that time are sealed to one key, and a compromised
   * node can offer a stolen key to new senders for that long. The default is 30d for a mailbox with local keys.
   * Default: 1y.
   */
  keysLast?: '30d' | 'ttl' | '1y'
  /**
   * What an expired lease counts as. With crash, poison messages are isolated before they fail.
   * Default: crash. Nodes report only other values.
   */
  leaseExpiry?: 'crash' | 'failure'
  /**
   * The maximum number of messages that all receivers together have leased at a time.
   * Default: none. Nodes report only other values.
   */
  maxLeased?: number
  /**
   * The maximum rate of deliveries to all receivers together, including retries. A backlog that takes longer than
   * the TTL at this rate expires unread.
   * Default: none. Nodes report only other values.
   */
  deliveryRate?: `${number}/${'s' | 'm' | 'h'}` | 'none'
  /**
   * Whether messages that keep coming back go first, or take turns with the others. With turns, they get one
   * delivery in eleven while others are ready. With oldest, they can starve the others.
   * Default: turns.
   */
  retryOrder?: 'oldest' | 'turns'
}

/** The bits of the setting `opens`. */
export const OPENS = {
  compressed: 1,
  large: 2,
  shared: 4,
  receipts: 8,
} as const

export interface SettingRow {
  number: number
  /** The words for the values from 0 on. */
  words?: (string | undefined)[]
  /** The bit for each word, if the value is a set. */
  bits?: Record<string, number>
  /** The value is a number of messages per hour. */
  rate?: true
}

/** All settings, in the order of their numbers. */
export const SETTINGS: Record<keyof MailboxSettings, SettingRow> = {
  ttl: { number: 1 },
  lease: { number: 2 },
  failures: { number: 3 },
  maxMessages: { number: 4 },
  maxBytes: { number: 5 },
  overflow: { number: 6, words: ['reject', 'drop-oldest'] },
  pause: { number: 7, words: ['none', 'send', 'receive', 'both'] },
  backoff: { number: 8 },
  backoffMax: { number: 9 },
  dedupWindow: { number: 10 },
  deadKeep: { number: 11 },
  keys: { number: 15, words: [undefined, 'cluster', 'local'] },
  targetAge: { number: 16 },
  opens: { number: 17, bits: OPENS },
  order: { number: 18, words: ['key', 'strict'] },
  onDead: { number: 19, words: ['hold', 'continue'] },
  keep: { number: 20 },
  keepMessages: { number: 21 },
  keepBytes: { number: 22 },
  receipts: { number: 23, words: ['unsigned', 'signed'] },
  audit: { number: 24, words: ['none', 'access'] },
  keysLast: { number: 25, words: ['30d', 'ttl', '1y'] },
  leaseExpiry: { number: 26, words: ['crash', 'failure'] },
  maxLeased: { number: 27 },
  deliveryRate: { number: 28, rate: true },
  retryOrder: { number: 29, words: ['oldest', 'turns'] },
}
