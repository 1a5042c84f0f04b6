// The request for a receipt in a clear header, and the cluster's own receipts.
import { refuse } from '../internal/bytes.js'
import { decode, encode, i64, id, isName, type MailboxRef, mailbox, option, struct, text, u8, where } from './codec.js'
import { OPTION } from './codes.js'
import { addOption, type ClearHeader } from './header.js'

/** Asks for a receipt in a mailbox of the sender. */
export const addReceiptTo = (h: ClearHeader, to: MailboxRef): void =>
  addOption(h, OPTION.header.receipt, encode(mailbox, to))

/** Returns the mailbox that gets the message's receipt, if the sender has asked for one. */
export function receiptToOf(h: ClearHeader): MailboxRef | undefined {
  const value = option(h.options, OPTION.header.receipt)
  return value?.length === 18 ? { slot: value.readUInt16BE(), id: Buffer.from(value.subarray(2)) } : undefined
}

const clusterReceipt = struct({
  version: u8(),
  outcome: u8(1),
  mailbox: id,
  message: id,
  time_millis: i64,
  name: where(text(255), 'name', (name) => !name || isName(name)),
})

/** Reads the bytes that follow a clear header of the type `BODY_RECEIPT`. Any node could have made them up. */
export const parseClusterReceipt = (bytes: Buffer) =>
  bytes.length && bytes[0] !== 1 ? refuse('version') : decode(clusterReceipt, bytes)
