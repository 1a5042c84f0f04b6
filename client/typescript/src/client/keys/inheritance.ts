// A node can claim that a mailbox was deleted, and so have it made anew with another id. So keys=local and the policy
// pass to the next mailbox with the name, unless this host deletes the old one.
import { EMPTY } from '../../internal/bytes.js'
import { KEYS } from '../../wire/index.js'
import { asError, SealMQError } from '../error.js'
import { isReadOnly } from '../files/disk.js'
import type { Mailbox } from '../mailbox.js'
import { extendsForAYear, notedKeysLast } from './extension.js'
import { isEmpty } from './keyring.js'
import { type Choices, formatNameNote, type NameNote, NO_NAME_NOTE, nameNoteKey, parseNameNote } from './note.js'

const keyOf = ({ core, name }: Mailbox): string => nameNoteKey(core.nodes.context.cluster, name)

export const nameNoteOf = ({ place, policy }: Choices): NameNote => ({ local: place === KEYS.local, policy })

/** No node can cause such an error, and keys in the cluster need no working key store. */
export function warnUnnoted({ core }: Mailbox, e: unknown): void {
  if (isReadOnly(e) || isReadOnly(asError(e).cause)) return
  core.emit('warning', asError(e, 'config', "the owner's choices cannot be kept in the key store"))
}

export function warnInherited({ core }: Mailbox): void {
  const detail = 'a mailbox that was not deleted on this host keeps its policy and the place of its keys'
  core.emit('warning', new SealMQError('config', detail, { hint: 'To change them, delete the mailbox on this host' }))
}

/** Whether a missing mailbox goes without the default of keys-last=1y, because its predecessor did so. */
export async function inheritsShortKeys(box: Mailbox): Promise<boolean> {
  const id = await box.ownId()
  const ring = id && (await box.core.keyStore?.read(id, box.name).catch((e) => warnUnnoted(box, e)))
  if (!ring || isEmpty(ring) || extendsForAYear(notedKeysLast(ring.choices))) return false
  const detail = 'a mailbox that was not deleted on this host gets keys-last=1y only if you set that'
  box.core.emit('warning', new SealMQError('config', detail))
  return true
}

export async function readNameNote(box: Mailbox): Promise<NameNote> {
  try {
    return parseNameNote((await box.core.keyStore?.readNote(keyOf(box))) ?? EMPTY)
  } catch (e) {
    warnUnnoted(box, e)
    return NO_NAME_NOTE
  }
}

export async function writeNameNote(box: Mailbox, note: NameNote): Promise<void> {
  await box.core.keyStore?.writeNote(keyOf(box), formatNameNote(note)).catch((e) => warnUnnoted(box, e))
}
