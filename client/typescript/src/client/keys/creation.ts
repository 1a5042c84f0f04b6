// Creates a mailbox together with its settings and its first keys, so that no sender sees it in between.
import { randomBytes } from 'node:crypto'
import {
  EpochKey,
  parseRecord,
  signConsent,
  signExtension,
  signLife,
  signRecord,
  VALIDITY_MAX,
} from '../../envelope/index.js'
import { Writer } from '../../internal/bytes.js'
import { type Fields, KEYS, OPTION, type Option, option, SETTING_KEYS } from '../../wire/index.js'
import { fromCode, type SealMQError } from '../error.js'
import type { Mailbox } from '../mailbox.js'
import { byNumber, needsSignature, type Setting, signsReceipts } from '../settings.js'
import { placeIn, uploadable, withSettings } from './choices.js'
import { Clocks } from './clocks.js'
import { noKeyStore } from './copies.js'
import { noteLife } from './destruction.js'
import { EXTEND_FOR_A_YEAR, extendsKeys, extensionFor, wantsYearByDefault } from './extension.js'
import { inheritsShortKeys, nameNoteOf, readNameNote, warnInherited, writeNameNote } from './inheritance.js'
import { emptyKeyring, formatKeyring } from './keyring.js'
import { NO_CHOICES, NOTED_POLICIES } from './note.js'
import { planKeys } from './plan.js'

type Item = Fields<'mailbox_ensure'>['items'][number]

const NOTHING = Buffer.alloc(0)

export class Creation {
  readonly id = randomBytes(16)
  /** Every attempt sends the same keys, because one whose reply was lost may have published them. */
  #item?: Item
  #choices = NO_CHOICES

  constructor(
    readonly box: Mailbox,
    readonly settings: Setting[],
    readonly policy: number,
  ) {}

  /** Returns the cluster's verdict, whose code may be `ok`. */
  async attempt(): Promise<SealMQError> {
    const { box } = this
    const { routes, identity } = box.core
    this.#item ??= await this.#makeKeys()
    const ensure = { owner_key: identity.publicKey, lineage: identity.lineage ?? NOTHING, items: [this.#item] }
    const [{ code, detail }] = (await routes.ask(box, 'mailbox_ensure', ensure)).items
    const verdict = fromCode(code, 0, detail)
    if (verdict.code === 'ok') await writeNameNote(box, nameNoteOf(this.#choices))
    return verdict
  }

  async #askClocks(): Promise<Clocks> {
    const options = [{ tag: OPTION.ping.slot, value: new Writer().u16(this.box.slot).done() }]
    const pong = await this.box.core.routes.ask(this.box, 'ping', { options })
    return Clocks.read(pong.time_millis, option(pong.options, OPTION.pong.held))
  }

  /** Keys that the cluster does not keep are in the key store when this returns. */
  async #makeKeys(): Promise<Item> {
    const { id } = this
    const { name, core } = this.box
    const { identity, keyStore } = core
    const inherited = await readNameNote(this.box)
    const policy = this.policy | inherited.policy
    const asked = placeIn(this.settings)
    const place = asked || (inherited.local ? KEYS.local : KEYS.cluster)
    if (policy !== this.policy || (inherited.local && !asked)) warnInherited(this.box)
    const others = this.settings.filter((s) => s.setting !== SETTING_KEYS)
    const settings = [...others, { setting: SETTING_KEYS, value: BigInt(place) }]
    if (wantsYearByDefault(settings) && !(await inheritsShortKeys(this.box))) settings.push(EXTEND_FOR_A_YEAR)
    settings.sort(byNumber)
    const ttl = Number(settings.find(needsSignature)?.value ?? 0)

    const clocks = await this.#askClocks()
    const empty = noteLife(emptyKeyring(id, name), ttl, clocks)
    const { missing, date } = planKeys(undefined, empty, clocks)
    const epochs = missing.map((span) => new EpochKey(span))
    this.#choices = { ...withSettings(empty, settings, true).choices, policy: policy & NOTED_POLICIES }
    const ring = { ...empty, choices: this.#choices, keys: epochs.map((key) => ({ key, published: 0n, replaced: 0 })) }
    const first = { version: 1n, previous: Buffer.alloc(32), notAfter: date + VALIDITY_MAX }
    const record = signRecord(identity, { mailboxId: id, name, policy, epochs, ...first })

    const options: Option[] = []
    const { consent, extension } = OPTION.mailbox_ensure_item
    if (settings.some(signsReceipts)) options.push({ tag: consent, value: signConsent(identity, name, id) })
    if (settings.some(extendsKeys)) {
      const value = signExtension(identity, parseRecord(record, name, date), extensionFor(ttl, settings))
      options.push({ tag: extension, value })
    }
    const item = { name, id, settings, signed_life: ttl ? signLife(identity, id, ttl) : NOTHING, record, options }
    if (place === KEYS.cluster) return { ...item, keyring: identity.sealKeyring(id, formatKeyring(uploadable(ring))) }
    if (!keyStore) throw noKeyStore()
    await keyStore.change(id, name, () => ring)
    return { ...item, keyring: NOTHING }
  }
}
