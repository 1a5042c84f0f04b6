// What keeps the identity of a piece of work through retries and restores: inbox keys, and the tokens of steps.
import { EMPTY, hex, pae, sha256, Writer } from '../internal/bytes.js'
import { type Content, TOKEN_BYTES } from './content.js'

export const STEP_NAME_MAX = 255
const ORIGIN = /^s1\.[\w-]{54}$/

/** What the steps of one delivery derive from. */
export interface StepOrigin {
  /** The incarnation of the cluster that has leased the input. */
  incarnation: bigint
  source: Buffer
}

/** `id` is the id of the message in hexadecimal. */
export const inboxKeyOf = (mailbox: string, sender: string, id: string, token?: Buffer): string =>
  `${mailbox} ${sender} ${token ? `t-${hex(token)}` : id}`

/** Without a token, the body counts too: an idempotency key that is used again after its window repeats an id. */
export function stepSourceOf(inboxKey: string, { inboxToken, largeBytes, body }: Content): Buffer {
  const rest = inboxToken ? EMPTY : largeBytes ? new Writer(8).u64(BigInt(largeBytes)).done() : sha256(body)
  return sha256(pae('sealmq/step-source/v1', inboxKey, rest))
}

export const stepTokenOf = (source: Buffer, name: string): Buffer =>
  sha256(pae('sealmq/step/v1', source, name)).subarray(0, TOKEN_BYTES)

/** Returns the idempotency key of a message that has a token. */
export const idempotencyKeyOf = (token: Buffer): string => `inbox-token:${hex(token)}`

export const formatStepOrigin = ({ incarnation, source }: StepOrigin): string =>
  `s1.${new Writer().u64(incarnation).put(source).done().toString('base64url')}`

/** Returns nothing unless the text is exactly what `formatStepOrigin` writes. */
export function parseStepOrigin(text: string): StepOrigin | undefined {
  if (!ORIGIN.test(text)) return undefined
  const b = Buffer.from(text.slice(3), 'base64url')
  const origin = { incarnation: b.readBigUInt64BE(), source: b.subarray(8) }
  return formatStepOrigin(origin) === text ? origin : undefined
}
