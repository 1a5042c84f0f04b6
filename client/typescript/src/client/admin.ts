// What a service does with mailboxes besides sending and receiving.
import { randomBytes } from 'node:crypto'
import { POLICY } from '../envelope/index.js'
import { hex } from '../internal/bytes.js'
import { CALL_OPTIONS, type CallOptions, retry } from './conn/retry.js'
import { asError, fromCode, lacking, only, SealMQError, usual } from './error.js'
import type { Keeper } from './keys/keeper.js'
import type { Mailbox } from './mailbox.js'

export interface CreateOptions extends CallOptions {
  /** Makes senders sign each message, so that the owner's own keys can forge none. */
  signed?: boolean
}

export interface MailboxInfo {
  name: string
  id: string
  /** The owner's principal. */
  owner: string
  ready: bigint
  leased: bigint
  delayed: bigint
  dead: bigint
  bytes: bigint
}

export async function ensureMailbox(keeper: Keeper, options: CreateOptions): Promise<{ created: boolean }> {
  only(options, ['signed', ...CALL_OPTIONS])
  const { box } = keeper
  const { life, routes, nodes } = box.core
  if (nodes.hello.principal.startsWith('operator/')) {
    const detail = `${nodes.hello.principal} has no right to keys: an operator cannot own a mailbox that others send to`
    const hint =
      'Connect as the service that will receive from it, with the option as. ' +
      `It needs a grant: sealmq grant add NAME manage ${box.name}`
    throw new SealMQError('permission_denied', detail, { hint })
  }
  const item = { name: box.name, id: randomBytes(16), options: [] }
  const attempt = async () => {
    const policy = POLICY.sealed | (options.signed ? POLICY.signed : 0)
    // Asking first takes no right to manage, leaves nothing in the audit log, and pins no other owner.
    const show = () => routes.ask(box, 'mailbox_show', { name: box.name })
    const info = await show().catch(async (e) => {
      if (asError(e).retryable) throw e
      const { items } = await routes.ask(box, 'mailbox_create', { items: [item] })
      const refusal = fromCode(items[0].code)
      if (refusal.code !== 'ok' && refusal.code !== 'exists') throw refusal
      return show().catch((e) => Promise.reject(asError(e).retryable || refusal.code === 'ok' ? e : refusal))
    })
    if (info.owner !== nodes.hello.principal) throw usual('exists', `the mailbox belongs to ${info.owner}`)
    const known = await keeper.keepNow(policy)
    if (!box.owns(known)) throw usual('exists', 'another identity has made the keys of the mailbox')
    if (options.signed && !((known.record?.policy ?? 0) & POLICY.signed))
      throw usual('exists', 'the mailbox does not demand signatures')
    return { created: known.ref.id.equals(item.id) }
  }
  try {
    return await retry(life, options, 'changes', attempt)
  } catch (e) {
    throw lacking(asError(e), nodes.hello.principal, 'manage', box.name)
  }
}

export async function showMailbox(box: Mailbox, options: CallOptions): Promise<MailboxInfo> {
  only(options, CALL_OPTIONS)
  const { life, routes, nodes } = box.core
  try {
    const info = await retry(life, options, 'asks', () => routes.ask(box, 'mailbox_show', { name: box.name }))
    const { name, owner, ready, leased, parked: delayed, dead, bytes } = info
    return { name, id: hex(info.id), owner, ready, leased, delayed, dead, bytes }
  } catch (e) {
    throw lacking(asError(e), nodes.hello.principal, 'stat', box.name)
  }
}
