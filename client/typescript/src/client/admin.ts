// What a service does with mailboxes besides sending and receiving.
import { POLICY, USUAL_LIFE } from '../envelope/index.js'
import { hex, Reader } from '../internal/bytes.js'
import {
  BATCH_MAX,
  type Fields,
  isPattern,
  KEYS,
  matches,
  OPTION,
  type Option,
  option,
  SETTING_KEYS,
} from '../wire/index.js'
import { CALL_OPTIONS, type CallOptions, retry } from './conn/retry.js'
import { call, locate } from './call.js'
import type { Core } from './core.js'
import { asError, badPattern, isCode, lacking, only, SealMQError, usual } from './error.js'
import { withJSON } from './json.js'
import { noKeyStore } from './keys/copies.js'
import { Creation } from './keys/creation.js'
import { EXTEND_KEYS, extendsKeys, extensionFor } from './keys/extension.js'
import { writeNameNote } from './keys/inheritance.js'
import type { Keeper } from './keys/keeper.js'
import { NO_NAME_NOTE } from './keys/note.js'
import { renewInPassing } from './keys/visits.js'
import type { Mailbox } from './mailbox.js'
import { warnIfUntitled } from './org/untitled.js'
import {
  byNumber,
  decodeSettings,
  encodeSettings,
  type MailboxSettings,
  needsSignature,
  readSettings,
  type Setting,
  signsReceipts,
} from './settings.js'

export interface CreateOptions extends CallOptions {
  /** Requires senders to sign each message, so that even the mailbox's own keys cannot forge one. */
  signed?: boolean
  /**
   * They apply to a new and to an existing mailbox. Settings that are not listed keep their values. A new mailbox gets
   * `keysLast: '1y'`, unless they have `keysLast` or `keys: 'local'`.
   */
  settings?: MailboxSettings
}

/** A mailbox's id and owner, its number of messages in each state, and the size of its messages in bytes. */
export interface MailboxInfo {
  name: string
  id: string
  /** The owner's principal. */
  owner: string
  ready: bigint
  leased: bigint
  delayed: bigint
  /** Messages that wait for an earlier one with the same ordering key. They count as neither ready nor delayed. */
  behind: bigint
  /** The number of ordering keys that wait for a dead letter. */
  heldKeys: bigint
  dead: bigint
  bytes: bigint
  /** The total of messages that were deleted unread because their TTL had passed. */
  expired: bigint
  /** The total of messages that were deleted unread to make room. */
  dropped: bigint
  /** When the oldest message was stored, if there is one. */
  oldestAt?: Date
  /** The values that apply, including defaults. */
  settings: MailboxSettings
}

const settingsOf = (info: Fields<'mailbox_info'>) => readSettings(option(info.options, OPTION.mailbox_info.settings))

/** Makes one attempt to change settings. */
async function apply(keeper: Keeper, id: Buffer, asked: Setting[]): Promise<void> {
  if (!asked.length) return
  let settings = asked
  const { box } = keeper
  const ttl = settings.find(needsSignature)
  const extension = await keeper.extensionFor(settings)
  const options: Option[] = []
  if (ttl) options.push({ tag: OPTION.mailbox_set.life, value: await keeper.signTtl(Number(ttl.value)) })
  if (settings.some(signsReceipts))
    options.push({ tag: OPTION.mailbox_set.consent, value: await keeper.signConsent(id) })
  if (extension) options.push({ tag: OPTION.mailbox_set.extension, value: extension })
  if (extension && !settings.some(extendsKeys)) settings = [...settings, EXTEND_KEYS].sort(byNumber)
  await box.core.routes.ask(box, 'mailbox_set', { name: box.name, id, settings, options })
  box.outdate()
  keeper.forget()
  await keeper.noteSettings(id, asked, true)
}

/** Brings the private keys into the cluster, if settings have just said that they belong there. */
async function placeKeys(keeper: Keeper, settings: Setting[]): Promise<void> {
  if (settings.some((s) => s.setting === SETTING_KEYS && Number(s.value) === KEYS.cluster))
    await keeper.look(await keeper.keepNow())
}

export async function setMailbox(keeper: Keeper, wanted: MailboxSettings, options: CallOptions): Promise<void> {
  const { box } = keeper
  const settings = encodeSettings(wanted)
  if (!settings.length) throw usual('bad_request', 'at least one setting is required')
  await call(box, options, 'changes', 'manage', async () => {
    await apply(keeper, (await locate(box)).id, settings)
    await placeKeys(keeper, settings)
  })
  await renewInPassing(keeper)
  if (wanted.deliveryRate) await warnOfLowRate(box, options)
}

/** Emits a warning if messages may expire before the delivery rate lets them go. Without `stat` it cannot tell. */
async function warnOfLowRate(box: Mailbox, options: CallOptions): Promise<void> {
  const shown = await askShow(box, options).catch(() => undefined)
  if (!shown || !option(shown.options, OPTION.mailbox_info.rate_too_low)) return
  const { ready, delayed, behind, settings } = infoOf(shown)
  const backlog = ready + delayed + behind
  const detail = `at ${settings.deliveryRate}, some of the ${backlog} messages in ${box.name} may expire unread`
  const hint = 'Raise the rate, or raise the TTL and prolong the messages.'
  box.core.emit('warning', new SealMQError('config', detail, { hint }))
}

export async function ensureMailbox(keeper: Keeper, options: CreateOptions): Promise<{ created: boolean }> {
  only(options, ['signed', 'settings', ...CALL_OPTIONS])
  const wanted = encodeSettings(options.settings ?? {})
  const { box } = keeper
  const { life, routes, nodes } = box.core
  if (nodes.hello.principal.startsWith('operator/')) {
    const detail = `${nodes.hello.principal} is an operator, and an operator cannot publish the keys of a mailbox`
    const hint =
      'Connect with the credentials of the service that will receive from the mailbox, which then owns it. To ' +
        `add such a service: sealmq service add NAME --owns ${box.name} --out FILE`
    throw new SealMQError('permission_denied', detail, { hint })
  }
  if (options.settings?.keys === 'local' && !box.core.keyStore) throw noKeyStore()
  const extending = wanted.some(extendsKeys)
  const ttl = options.settings?.ttl
  if (extending && ttl !== undefined) extensionFor(ttl, wanted)
  const policy = POLICY.sealed | (options.signed ? POLICY.signed : 0)
  const creation = new Creation(box, wanted, policy)
  const attempt = async () => {
    await keeper.box.core.succession?.lookForSwitch()
    // Asking first takes no right to manage, leaves nothing in the audit log, and pins no other owner.
    const show = () => routes.ask(box, 'mailbox_show', { name: box.name })
    const info = await show().catch(async (e) => {
      if (asError(e).retryable) throw e
      if (extending) extensionFor(ttl ?? USUAL_LIFE, wanted) // before a mailbox is created that cannot have them
      const refusal = await creation.attempt()
      if (refusal.code !== 'ok' && refusal.code !== 'exists') throw refusal
      return show().catch((e) => Promise.reject(asError(e).retryable || refusal.code === 'ok' ? e : refusal))
    })
    if (info.owner !== nodes.hello.principal) throw usual('exists', `the mailbox belongs to ${info.owner}`)
    if (info.id.equals(creation.id)) {
      await box.repin()
      box.outdate()
    }
    const present = settingsOf(info)
    const changed = wanted.filter((s) => present.get(s.setting) !== s.value)
    // Nobody can send before the first keys are published, so no message escapes the settings of a bare mailbox.
    const early = info.record_version ? [] : changed.filter((s) => !extendsKeys(s))
    await apply(keeper, info.id, early)
    const known = await keeper.keepNow(policy)
    if (!box.owns(known)) throw usual('exists', 'another identity created the keys of the mailbox')
    if (options.signed && !((known.record?.policy ?? 0) & POLICY.signed))
      throw usual('exists', 'the mailbox does not require signatures')
    // That keys are extended or receipts are signed is only the nodes' word, until the owner's signature shows it.
    const unproven = (s: Setting) => (extendsKeys(s) && !known.extends) || (signsReceipts(s) && !known.consent)
    const late = wanted.filter((s) => (changed.includes(s) ? !early.includes(s) : unproven(s)))
    await apply(keeper, info.id, late)
    await keeper.noteSettings(info.id, wanted, false)
    await placeKeys(keeper, late)
    return { created: known.ref.id.equals(creation.id) }
  }
  try {
    const result = await retry(life, options, 'changes', attempt)
    await warnIfUntitled(box)
    const { settings, signed: _, ...limits } = options
    if (settings?.deliveryRate && !result.created) await warnOfLowRate(box, limits)
    return result
  } catch (e) {
    throw lacking(asError(e), nodes.hello.principal, 'manage', box.name)
  }
}

export async function showMailbox(box: Mailbox, options: CallOptions): Promise<MailboxInfo> {
  return infoOf(await askShow(box, options))
}

function askShow(box: Mailbox, options: CallOptions): Promise<Fields<'mailbox_info'>> {
  return call(box, options, 'asks', 'stat', () => box.core.routes.ask(box, 'mailbox_show', { name: box.name }))
}

function infoOf(info: Fields<'mailbox_info'>): MailboxInfo {
  const { name, owner, ready, leased, parked, dead, bytes } = info
  const readPair = (tag: number) => {
    const r = new Reader(option(info.options, tag) ?? Buffer.of(0, 0))
    return [r.varint(), r.varint()]
  }
  const [behind, heldKeys] = readPair(OPTION.mailbox_info.order)
  const [expired, dropped] = readPair(OPTION.mailbox_info.ended)
  const delayed = parked > behind ? parked - behind : 0n
  const counts = { ready, leased, delayed, behind, heldKeys, dead, bytes, expired, dropped }
  const oldest = info.oldest_millis ? { oldestAt: new Date(Number(info.oldest_millis)) } : {}
  const settings = decodeSettings(settingsOf(info))
  return withJSON({ name, id: hex(info.id), owner, ...counts, ...oldest, settings })
}

export async function* listMailboxes(core: Core, pattern: string, o: CallOptions): AsyncGenerator<MailboxInfo, void> {
  only(o, CALL_OPTIONS)
  if (typeof pattern !== 'string' || !isPattern(pattern)) throw badPattern()
  const list = { prefix: pattern.split(/[*>]/)[0], after: '', limit: BATCH_MAX, group: 0 }
  for (;;) {
    const { items, next } = await retry(core.life, o, 'asks', () => core.routes.ask({ slot: 0 }, 'mailbox_list', list))
    yield* items.filter(({ name }) => matches(pattern, name)).map(infoOf)
    if (next <= list.after) return
    list.after = next
  }
}

export async function deleteMailbox(keeper: Keeper, options: CallOptions): Promise<void> {
  const { box } = keeper
  const { id } = await call(box, options, 'asks', 'manage', () => locate(box))
  const remove = () => box.core.routes.ask(box, 'mailbox_delete', { name: box.name, id })
  try {
    await call(box, options, 'changes', 'manage', remove)
  } catch (e) {
    // After an attempt whose reply was lost, the mailbox is missing because that attempt has deleted it.
    if (asError(e).outcome !== 'unknown' || !isCode(e, 'not_found', 'mailbox_gone')) throw e
  } finally {
    box.outdate()
    keeper.forget()
  }
  await writeNameNote(box, NO_NAME_NOTE)
  await box.unpin().catch((e) => box.core.emit('warning', asError(e)))
}
