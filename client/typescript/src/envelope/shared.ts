// The body of a fan-out, which is sealed once for many mailboxes.
import { createSecretKey, randomBytes } from 'node:crypto'
import { EMPTY, pae, sha256, Writer } from '../internal/bytes.js'
import { type Content, padded, readContent, readPadding, writeContent } from './content.js'
import { fail, parseInside } from './parse.js'
import { seal, unseal } from './suite.js'

const AAD = pae('sealmq/shared-body/v1')

export interface SharedBody {
  sealed: Buffer
  /** The content to seal for each mailbox. It has the key and the hash of `sealed`. */
  own: Content
}

export function share(content: Content): SharedBody {
  const w = new Writer(padded(content.body.length + 128)).count(0)
  writeContent(w, content)
  const key = randomBytes(32)
  const sealed = seal(createSecretKey(key), w.zeros(padded(w.length) - w.length).done(), AAD)
  return { sealed, own: { body: EMPTY, sharedKey: Buffer.concat([key, sha256(sealed)]) } }
}

/** Every recipient has the key, so only the hash keeps one of them from forging a body for the others. */
export function openShared({ sealed, own: { sharedKey, body, inboxTag } }: SharedBody): Content {
  if (!sharedKey || body.length) fail('bad_seal', 'the message is not the per-mailbox part of a fan-out')
  if (!sha256(sealed).equals(sharedKey.subarray(32))) fail('bad_seal', 'the shared body does not match its hash')
  return parseInside(unseal(createSecretKey(sharedKey.subarray(0, 32)), sealed, AAD), (r) => {
    r.count(0)
    const content = readContent(r)
    readPadding(r)
    if (content.sharedKey) fail('malformed', 'a shared body names another one')
    if (inboxTag || content.inboxTag) content.inboxTag = inboxTag
    return content
  })
}
