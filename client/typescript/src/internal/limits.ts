// Code generated from test/repo/testdata/typescript.tmpl by "make generate". DO NOT EDIT.
// These limits are shared with the nodes or the Go client. Each names the Go constant that declares and explains it.

export const LIFE_MAX: number = 34560000000 // schema.MaxTTLMillis
export const USUAL_LIFE: number = 1209600000 // schema.DefaultTTLMillis
export const LATE_OPENING = 1209600000 // schema.LateOpeningMillis
export const LONG_LIFE = 1209240000 // schema.LongLifeMillis
export const BATCH_MAX = 1024 // wire.BatchItems
export const PULL_PARTS_MAX = 16 // wire.PullParts
export const SESSIONS_MAX = 64 // wire.BatchSessions
export const LEASE_MAX = 43200000 // wire.LeaseMaxMillis
export const SLOTS = 4096 // wire.Slots
export const FRAME_BEFORE_IDENTITY = 8192 // wire.PreAuthFrameBytes
export const FRAME_MAX = 1179648 // wire.FrameBytes
/** The length of the shortest sealed bytes: a nonce and a tag. */
export const SEALED_MIN = 28 // wire.SealedMinBytes
export const CREDIT_MESSAGES_MAX = 1048576 // wire.CreditMessages
export const CREDIT_BYTES_MAX = 1073741824 // wire.CreditBytes
export const SEALED_ACCOUNT_MAX = 16384 // wire.AccountSealedBytes
/** A body is at most this many times as long as its compressed form. */
export const COMPRESSION_MAX = 32 // envelope.MaxCompression
export const BODY_MAX = 1048576 // envelope.MaxBodyBytes
export const OPTION_MAX = 1024 // envelope.maxOptionBytes
export const LAST_ERROR_MAX = 510 // envelope.MaxErrorBytes
export const RECEIPT_FILE_MAX = 65536 // envelope.MaxReceiptBytes
export const EPOCHS_MAX = 8 // envelope.MaxEpochs
export const SEQUENCES = 1048576 // envelope.MaxSessionMessages
export const SESSION_MAX: number = 86400000 // envelope.MaxSessionLifetime / time.Millisecond
/** The maximum difference between two clocks that is tolerated, in ms. */
export const CLOCK_SKEW: number = 300000 // envelope.ClockSkew / time.Millisecond
export const VALIDITY_MAX: number = 2592000000 // envelope.MaxValidity / time.Millisecond
export const STEPS_MAX = 8 // lineage.MaxSteps
export const SKEW_IGNORED = 120000 // transport.skewIgnored / time.Millisecond
export const ADDRESSES_MAX = 4 // transport.maxAddresses
export const NODES_MAX = 1024 // wire.Nodes
export const DEFAULT_TIMEOUT = 30000 // pace.DefaultTimeout / time.Millisecond
export const STORED_VALUE_MAX = 67108864 // store.dirValueBytes
export const PINS_FILE_MAX = 16777216 // pinstore.pinsBytes
export const TEXT_FILE_MAX = 1048576 // textfile.MaxBytes
export const PASSPHRASE_MAX = 4096 // passphrase.MaxBytes
export const KEY_MAX = 1048576 // client.maxKeyBytes
export const CLOCKS_AGREE_WITHIN = 120000 // mailboxkeys.clocksAgreeWithin / time.Millisecond
export const KEPT_DEAD = 1296000000 // mailboxkeys.delayMost / time.Millisecond
export const CHOICE_TIME_MAX = 281474976710655 // keystore.maxChoiceTime
export const NOTED_NAME_MAX = 160 // keystore.maxNotedName
export const EPOCH = 604800000 // mailboxkeys.EpochLength / time.Millisecond
export const FRESH_FOR = 300000 // names.statementsFresh / time.Millisecond
export const STATEMENT_LIFETIME_MAX = 34560000000 // org.MaxLifetime / time.Millisecond
export const STATEMENT_LIFETIME_USUAL = 31536000000 // org.UsualLifetime / time.Millisecond
export const ENTRY_MAX = 4096 // pinstore.seenEntryBytes
export const HELD_MAX = 1024 // pinstore.heldMax
export const PINS_MAX = 65536 // pinstore.pinsMax
export const OFFERS_MAX = 8 // pinstore.offersMax
export const SEEN_MAX = 268435456 // pinstore.seenBytes
export const MANY_FAILURES = 100 // schema.ManyFailures
export const MAX_SUSPECTS = 100 // schema.MaxSuspects
export const MAX_SUSPECT_DELAY = 10000 // schema.MaxSuspectDelayMillis
export const REPEAT_FOR = 540000 // client.resendFor / time.Millisecond
export const KEYS_END_SOON = 864000000 // client.keysEndSoon / time.Millisecond
