// The client protocol: frames, messages, codes, limits. It knows nothing of TLS, keys or files.
export { sessionId, WireError } from '../internal/bytes.js'
export { BATCH_MAX, type DeliverItem, LEASE_MAX, rangesOf, type SendItem, ZERO_ID } from './batch.js'
export {
  type Codec,
  CRITICAL,
  decode,
  encode,
  isName,
  isPattern,
  isText,
  type MailboxRef,
  matches,
  type Option,
  option,
} from './codec.js'
export * from './codes.js'
export * from './frame.js'
export * from './handle.js'
export {
  addLink,
  addOption,
  BODY_RECEIPT,
  BODY_SEALED,
  type ClearHeader,
  clearHeader,
  countedId,
  cutShared,
  FLAG,
  hashOrderKey,
  type Link,
  linkOf,
  PRIORITIES,
  type Priority,
  priorityOf,
  SEALED_MIN,
  slotOf,
} from './header.js'
export * from './messages.js'
export * from './receipt.js'
