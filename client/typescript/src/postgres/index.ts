// Sending in a PostgreSQL transaction, and handling a message once. It imports no driver.
export type { KnexInstance, KnexTransaction, PgClient, PgPool } from './drivers.js'
export { handleOnce, type InboxOptions } from './inbox.js'
export { type OutboxOptions, send } from './outbox.js'
