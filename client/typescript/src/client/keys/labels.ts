// This client does not read labels, but keeps them valid for other programs when it takes over a mailbox.
import { checkSignature } from '../../envelope/suite.js'
import { pae, sha256 } from '../../internal/bytes.js'
import { isCode, SealMQError, unreachable } from '../error.js'
import type { Known, Mailbox } from '../mailbox.js'

const SIGNATURE_BYTES = 64

/** Countersigns the labels that the owner in the key record has signed, if this identity has succeeded that key. */
export async function inheritLabels(box: Mailbox, known: Known): Promise<void> {
  const { identity, self, routes, succession, emit } = box.core
  const { ref, record, signer } = known
  if (!record || !signer || !self.succeeds(signer.key)) return
  const toSign = (body: Buffer) => pae('sealmq/mailbox-labels/v1', box.name, ref.id, body)
  try {
    const { labels: stored } = await routes.ask(known, 'labels_get', { name: box.name })
    const former = findSignature(stored, record.owner.key, toSign)
    if (!former || findSignature(stored, identity.publicKey, toSign)) return
    const labels = Buffer.concat([former.body, former.signature, identity.sign(toSign(former.body))])
    const put = { mailbox: ref, owner_key: record.owner.key, previous_hash: sha256(stored), labels }
    await routes.ask(known, 'labels_put', put)
  } catch (e) {
    throw isCode(e, 'precondition_failed') ? unreachable("other clients are changing the mailbox's labels or keys") : e
  }
  if (succession?.hasYielded(signer.key)) return
  const detail = 'a restore has brought back labels that a former identity key has signed'
  const hint = 'If that key was stolen, check them with: sealmq mailbox label NAME'
  emit('warning', new SealMQError('config', detail, { hint }))
}

/** Labels end with one or two signatures of the bytes before them. */
function findSignature(labels: Buffer, key: Buffer, toSign: (body: Buffer) => Buffer) {
  for (const count of [1, 2]) {
    const body = labels.subarray(0, -count * SIGNATURE_BYTES)
    for (let at = body.length; at > 0 && at < labels.length; at += SIGNATURE_BYTES) {
      const signature = labels.subarray(at, at + SIGNATURE_BYTES)
      try {
        checkSignature(key, toSign(body), signature, 'labels')
        return { body, signature }
      } catch {
        // Another key has made this signature, or the labels have another number of them.
      }
    }
  }
}
