// Looks up what organisations have signed about names, and judges claims by it. Nodes only supply the statements. The
// keys that verify them come from the client's certificate and options, and the time from its clock.
import { EMPTY } from '../../internal/bytes.js'
import { FRESH_FOR } from '../../internal/limits.js'
import { HOUR, SECOND } from '../../internal/time.js'
import { isName } from '../../wire/index.js'
import type { Credentials } from '../conn/credentials.js'
import { retry } from '../conn/retry.js'
import { CONTROL, type Routes } from '../conn/routes.js'
import { asError, SealMQError, shellWord } from '../error.js'
import { PATIENCE } from '../files/lock.js'
import type { Admission } from '../pins/admission.js'
import { sightingNote } from '../pins/format.js'
import type { PinAuthority } from '../pins/marks.js'
import { OwnerChanged } from '../pins/moves.js'
import type { Claim } from '../pins/names.js'
import type { Evidence } from '../pins/senders.js'
import type { PinStore } from '../pins/store.js'
import { Recent } from '../recent.js'
import { Flights, ignore } from '../wait.js'
import { type Scope, scopeOf } from './scopes.js'
import {
  coversUntil,
  endedAsPlanned,
  entitles,
  isFrom,
  isPrincipal,
  isSpecific,
  OVERLAP,
  parseStatement,
  type Statement,
  type Verdict,
  verdictOf,
} from './statement.js'

export { FRESH_FOR }

/** The limit for a lookup that a message depends on. */
export const LOOK_UP_WITHIN = 5 * SECOND
/** How long the client relies on statements even if it has a reason for doubt. */
const ASK_AGAIN_AFTER = 2 * SECOND
const NAMES_KEPT = 32_768
const TITLES_KEPT = 256
/** Stands among the statements about a name if all its certificates are retired or blocked. */
const RETIRED_NOTE = Buffer.of(0x81)

/** The error for a name or a title that lacks the signature of an organisation. */
export class Unsigned extends SealMQError {
  readonly #subject: string

  /** NAME in the hint stands for the owner's name. */
  constructor({ name, fingerprint }: Named, reason: string, hint: string) {
    const detail = `"${name}" ${fingerprint ? `with the key ${fingerprint} ` : ''}${reason}`
    super('key_changed', detail, { hint: hint.replaceAll('NAME', () => shellWord(name)) })
    this.#subject = name
  }

  /** The name that lacks the signature. */
  get subject(): string {
    return this.#subject
  }
}

/** The error for an owner whose title has stopped working: it or the signed name has expired, or is for another key. */
export class Lapsed extends Unsigned {
  constructor(owner: Named, reason: string, hint: string) {
    super(owner, reason, `If NAME has left, end its title with sealmq org withdraw. ${hint}`)
  }
}

/** Begins the hint of a client that was upgraded before its cluster had finished the move to signed names. */
const FINISH_MOVE =
  'The cluster has not finished its move to signed names. Run this where the CAs are, and follow what it prints: ' +
  'sealmq org init. '

/** Whether a refusal may be due to an unfinished move to signed names. */
export const isBeforeMove = (refusal: SealMQError): boolean => refusal.hint?.startsWith(FINISH_MOVE) === true

/** Whether a name was signed only for the messages that its key had stored before. No renewal extends it. */
const isEarlier = ({ since }: { since: number }): boolean => since === 1

const awaitsMove = (by?: Authority): boolean => by !== undefined && !by.chosen && !by.since

const explain = (by: Authority | undefined, hint: string): string => (awaitsMove(by) ? FINISH_MOVE + hint : hint)

interface Named {
  name: string
  fingerprint?: string
}

/** The organisation whose signature counts for a name or a mailbox. */
export interface Authority extends PinAuthority {
  key: string
  /** When the move to signed names was finished, or 0. Pins stand in for signatures on the mail from before it. */
  since: number
}

/** A question about a name, and about its title for a mailbox unless that is empty. */
interface Lookup {
  name: string
  mailbox: string
  ofName?: Authority
  ofMailbox?: Authority
}

interface Found {
  keys: Statement[]
  titles: Statement[]
  /** Why the cluster could not be asked. The statements are then those that the client remembers. */
  failed?: SealMQError
}

/** The verified statements about one name. `root` is the key that they were verified against. */
interface Remembered {
  root?: string
  retired?: boolean
  at: number
  keys: Statement[]
  titles: { title: Statement; root: string; at: number }[]
}

export class Directory {
  readonly #names = new Recent<Remembered>(NAMES_KEPT)
  /** Every publish asks about each subscriber that it skips. */
  readonly #lookups = new Flights<{ statements: Buffer[] }>()
  #warnedOfExpiry = -Infinity

  constructor(
    readonly life: AbortSignal,
    readonly routes: Routes,
    readonly credentials: Credentials,
    public scopes: readonly Scope[],
    public self: Claim,
    readonly pins: PinStore,
  ) {}

  /** Changes when a new certificate has other rules for names. Earlier decisions then no longer hold. */
  get revision(): number {
    return this.credentials.rulesRevision
  }

  /** Returns what a sender's organisation says of it. */
  async collectEvidence(sender: Claim): Promise<Evidence> {
    const now = Date.now()
    const by = this.authorityOf(sender.name)
    // Until the key itself is signed, the organisation may choose among several successors.
    const enough = ({ keys }: Found) => verdictOf(keys, sender.keys, now).signed?.key === sender.key
    const lookup = { name: sender.name, mailbox: '', ofName: by }
    const found = await this.#find(lookup, enough)
    const { verdict, successor } = await this.#judgeName(found.keys, sender, now)
    if (verdict.signed) return { verdict, by, retired: this.#recall(lookup).retired }
    if (found.failed) throw found.failed
    const error = new Unsigned(sender, ...whyUnsigned(verdict, by))
    // Before the move, all mail so far is from before it.
    const pinCountsUntil = awaitsMove(by) ? now + FRESH_FOR : (by?.since ?? 0)
    return { verdict, successor, by, unsigned: { error, pinCountsUntil } }
  }

  /**
   * The overlap of a replaced key ends a day after its successor was signed, or a day after the client first saw that
   * statement, whichever is earlier. A wrong clock at the organisation thus cannot prolong it.
   */
  async #judgeName(keys: Statement[], c: Claim, now: number): Promise<Pick<Evidence, 'verdict' | 'successor'>> {
    const verdict = verdictOf(keys, c.keys, now)
    const { past } = verdict
    const successor = past && keys.filter((s) => s.since > past.since).sort((a, b) => a.since - b.since)[0]?.key
    if (!past || !successor) return { verdict }
    const seen = (await this.pins.decide((all) => all.findSighting(c.name, successor)).catch(ignore)) ?? now
    return { verdict: { ...verdict, past: { ...past, until: Math.min(past.until, seen + OVERLAP) } }, successor }
  }

  /** Records the signed names that are dated in the future. A full disk must not stop the mail. */
  async #noteEarlySightings(name: string, keys: Statement[], at: number): Promise<void> {
    for (const { key, since } of keys) {
      if (!key || since <= at) continue
      const note = this.pins.decide((all, changes) => {
        if (all.findSighting(name, key) === undefined) changes.push(sightingNote({ name, key, at }))
      }, PATIENCE.attempt)
      await note.catch(ignore)
    }
  }

  /** Whether the client's own name is signed, according to its certificate. */
  get signsSelf(): boolean {
    const name = this.credentials.membership?.name
    return !!name?.key && this.self.keys.includes(name.key) && Date.now() < name.until
  }

  /** Until when receivers accept the client's new messages if the organisation has replaced its key, or Infinity. */
  async findKeyEnd(): Promise<number> {
    const lookup = this.#lookupFor(this.self.name, '')
    if (!lookup.ofName) return Infinity
    const { keys, failed } = await this.#find(lookup, () => true)
    if (!keys.length && failed?.retryable) throw failed
    const { other, past } = (await this.#judgeName(keys, this.self, Date.now())).verdict
    return other && past ? past.until : Infinity
  }

  /**
   * Throws if no organisation has ever signed the client's key, so that no receiver would open its message. An expired
   * name passes, because a renewal opens the messages that were sent meanwhile.
   */
  async checkOwnSignature(owner?: Claim): Promise<void> {
    const { self, credentials } = this
    const lookup = this.#lookupFor(self.name, '')
    if (!credentials.membership) throw new SealMQError('permission_denied', 'only a service can send')
    if (owner?.is(self.name, self.key)) return
    // The nodes may still be storing the statement in the certificate.
    const isOwn = (s?: Statement) => s?.subject === self.name && self.keys.includes(s.key ?? '') && !isEarlier(s)
    if (isOwn(credentials.membership.name) || this.#recall(lookup).keys.some(isOwn)) return
    // Receivers may believe another organisation about this name, and verify for themselves.
    if ((await this.#fetch(lookup)).flatMap(parsed).some(isOwn)) return
    const sign =
      "Sign it in place of any other key, where the organisation's key is: " +
      `sealmq org sign ${shellWord(self.name)} ${self.key}`
    const detail = "the organisation has not signed this identity's key, so receivers would refuse the message"
    throw new SealMQError('key_changed', detail, { hint: explain(lookup.ofName, sign) })
  }

  /** Returns a warning, at most hourly, if the client's signed name has expired by what `findKeyEnd` has looked up. */
  takeExpiryWarning(): SealMQError | undefined {
    const [now, lookup] = [Date.now(), this.#lookupFor(this.self.name, '')]
    const { other, past } = verdictOf(this.#recall(lookup).keys, this.self.keys, now)
    if (other || !past || isEarlier(past) || now < past.until || now - this.#warnedOfExpiry < HOUR) return
    this.#warnedOfExpiry = now
    const detail = `this service's signed name expired on ${dateOf(past.until)}, so receivers refuse its new messages`
    const hint = `They open once this is run where the organisation's key is: sealmq renew ${shellWord(lookup.name)}`
    return new SealMQError('key_changed', detail, { hint })
  }

  /** Until when organisations have vouched for a key, and for its title if there is a mailbox. It is 0 for never. */
  async signedUntil(claim: Pick<Claim, 'name' | 'keys'>, mailbox = ''): Promise<number> {
    const lookup = this.#lookupFor(claim.name, mailbox)
    if (!lookup.ofName) return 0
    const end = ({ keys, titles }: Found) => {
      const { signed, past } = verdictOf(keys, claim.keys, Date.now())
      // A title for everything, or for everybody, must not let a running service pose as an earlier owner.
      const counted = signed ? titles.filter(isSpecific) : titles
      return Math.min((signed ?? past)?.until ?? 0, mailbox ? Math.max(0, ...counted.map(coversUntil)) : Infinity)
    }
    const found = await this.#find(lookup, (known) => end(known) > 0)
    if (!end(found) && found.failed?.retryable) throw found.failed
    return end(found)
  }

  /**
   * Returns what organisations have signed about the owner of a mailbox. It throws unless the name and the title are
   * signed. An operator cannot check either, and `checkOwnSignature` lets it seal nothing.
   */
  async checkOwner(owner: Claim, mailbox: string): Promise<Admission> {
    if (this.self.is(owner.name, owner.key)) return {}
    return this.judgeOwner(owner, mailbox)
  }

  /** Like `checkOwner`, but without an exception for the client itself. */
  async judgeOwner(owner: Claim, mailbox: string): Promise<Admission> {
    const [now, lookup] = [Date.now(), this.#lookupFor(owner.name, mailbox)]
    const title = { at: now, by: lookup.ofMailbox, exact: 0 }
    if (!lookup.ofName || !lookup.ofMailbox) return { by: lookup.ofName, title }
    const check = ({ keys, titles }: Found): Statement | Unsigned => {
      const verdict = verdictOf(keys, owner.keys, now)
      if (verdict.signed) return untitled(owner, lookup, titles, now) ?? verdict.signed
      const until = titledUntil(titles)
      const lapsed = until > 0 && (until <= now || verdict.other || verdict.past) && !endedAsPlanned(keys, now)
      return new (lapsed ? Lapsed : Unsigned)(owner, ...whyUnsigned(verdict, lookup.ofName))
    }
    const found = await this.#find(lookup, (known) => {
      const signed = check(known)
      return !(signed instanceof Unsigned) && signed.key === owner.key
    })
    const result = check(found)
    if (result instanceof Unsigned) throw found.failed ?? result
    title.exact = findExactTitle(found.titles, lookup, now)
    return { by: lookup.ofName, signed: result.since, title }
  }

  /** After the pins have refused an owner, its next check looks for a newer title. */
  noteRefusal(name: string, refusal: unknown): void {
    const known = refusal instanceof OwnerChanged && this.#names.get(name)
    if (known) known.at = -Infinity
  }

  /**
   * Throws unless the owner that a node has listed for a mailbox has a title for it. That only saves work: the key that
   * a message is sealed to must pass `checkOwner`.
   */
  async checkSubscriber(name: string, mailbox: string): Promise<void> {
    const [now, lookup] = [Date.now(), this.#lookupFor(name, mailbox)]
    const check = (titles: Statement[] = []) => untitled({ name }, lookup, titles, now)
    const found = lookup.ofMailbox && (await this.#find(lookup, ({ titles }) => !check(titles)))
    const refusal = check(found?.titles)
    if (refusal && found && endedAsPlanned(found.keys, now))
      throw found.failed ?? new Unsigned({ name }, 'was signed only for a time that has ended', refusal.hint ?? '')
    if (refusal) throw found?.failed ?? refusal
  }

  /** Whether `checkSubscriber` would pass without asking the cluster. A caller then needs no timer and no retries. */
  knowsTitle(name: string, mailbox: string): boolean {
    const lookup = this.#lookupFor(name, mailbox)
    const known = lookup.ofMailbox && this.#recallFresh(lookup, Date.now())
    return known !== undefined && Date.now() < titledUntil(known.titles)
  }

  /** Makes the next lookup of a name and its title for a mailbox ask the cluster, unless one has just done so. */
  expireStatements(name: string, mailbox: string): void {
    const known = this.#names.get(name)
    if (!known) return
    const now = Date.now()
    for (const entry of [known, ...known.titles.filter((t) => entitles(t.title, name, mailbox))])
      if (Math.abs(now - entry.at) >= ASK_AGAIN_AFTER) entry.at = -Infinity
  }

  /** Returns the keys that were ever signed for the client's name, as far as it can find that out now. */
  async findOwnSignedKeys(): Promise<string[]> {
    return (await this.#findOwnStatements()).flatMap((s) => s.key ?? [])
  }

  /** Returns since when the organisation signs a key for the client's name, as far as it can find that out now. */
  async findSigningTime(key: string): Promise<number | undefined> {
    return (await this.#findOwnStatements()).find((s) => s.key === key)?.since
  }

  async #findOwnStatements(): Promise<Statement[]> {
    const lookup = this.#lookupFor(this.self.name, '')
    return lookup.ofName ? (await this.#find(lookup, () => true)).keys : []
  }

  /** Only an operator has none. It throws for a service without an organisation. */
  authorityOf(name: string): Authority | undefined {
    const scope = scopeOf(this.scopes, name)
    if (scope) return { key: scope.key, since: scope.since, chosen: true, joined: Infinity }
    const m = this.credentials.membership
    if (!m && this.credentials.missingOrganisation) throw this.credentials.missingOrganisation
    if (!m) return undefined
    const joined = Math.min(m.enforced || Infinity, m.name?.since ?? Infinity)
    return { key: m.signer.key, since: m.enforced, chosen: false, joined }
  }

  #lookupFor(name: string, mailbox: string): Lookup {
    return { name, mailbox, ofName: this.authorityOf(name), ofMailbox: this.authorityOf(mailbox) }
  }

  #recall({ name, ofName }: Lookup): Remembered {
    const known = this.#names.get(name)
    return known && known.root === ofName?.key ? known : { root: ofName?.key, at: -Infinity, keys: [], titles: [] }
  }

  /** Returns the statements that the client remembers, unless they are too old to rely on. */
  #recallFresh(q: Lookup, now: number): Found | undefined {
    const before = this.#recall(q)
    const mayBeBack = before.retired && !q.mailbox // The name can get a new certificate at any moment.
    return freshAt(now)(before.at) && !mayBeBack ? select(before, q, freshAt(now)) : undefined
  }

  /** Asks the cluster, unless the statements that the client remembers are fresh and `enough`. */
  async #find(q: Lookup, enough: (known: Found) => boolean): Promise<Found> {
    // Nothing is signed about an invalid name, and a node would end the connection.
    if (!isPrincipal(q.name) || (q.mailbox && !isName(q.mailbox))) return { keys: [], titles: [] }
    const now = Date.now()
    const known = this.#recallFresh(q, now)
    if (known && enough(known)) return known
    try {
      const answer = await this.#fetch(q)
      // Another lookup may have learned more in the meantime.
      const found = select(this.#names.set(q.name, merged(this.#recall(q), q, answer, now)), q, freshAt(now))
      await this.#noteEarlySightings(q.name, found.keys, now)
      return found
    } catch (e) {
      return { ...select(this.#recall(q), q, () => true), failed: asError(e) }
    }
  }

  /** Returns the unverified statements for a lookup. */
  async #fetch({ name, mailbox }: Lookup): Promise<Buffer[]> {
    const list = () => this.routes.ask(CONTROL, 'statement_list', { name, mailbox, after: EMPTY })
    const ask = () => this.#lookups.runFresh(`${mailbox} ${name}`, list)
    return (await retry(this.life, { timeout: LOOK_UP_WITHIN }, 'asks', ask)).statements
  }
}

const freshAt = (now: number) => (at: number) => Math.abs(now - at) < FRESH_FOR

function select({ keys, titles }: Remembered, q: Lookup, usable: (at: number) => boolean): Found {
  const own = titles.filter((t) => t.root === q.ofMailbox?.key && usable(t.at) && entitles(t.title, q.name, q.mailbox))
  return { keys, titles: own.map((t) => t.title) }
}

/**
 * Returns what is known after a node's answer. A statement that fails verification counts as one that the node has
 * withheld. Signed keys are never forgotten, so that a node cannot take back the news of a replaced key.
 */
function merged(before: Remembered, q: Lookup, answer: Buffer[], now: number): Remembered {
  const keys = new Map(before.keys.map((s) => [s.key, s]))
  const titles = before.titles.slice(-TITLES_KEPT).filter((t) => !entitles(t.title, q.name, q.mailbox))
  for (const s of answer.flatMap(parsed)) {
    if (s.key && s.subject === q.name && q.ofName) {
      // A past statement follows its plain form in the answer.
      if (s.issued >= (keys.get(s.key)?.issued ?? -1) && isFrom(s, q.ofName.key)) keys.set(s.key, s)
    } else if (q.ofMailbox && entitles(s, q.name, q.mailbox) && isFrom(s, q.ofMailbox.key)) {
      titles.push({ title: s, root: q.ofMailbox.key, at: now })
    }
  }
  const retired = q.mailbox ? before.retired : answer.some((b) => b.equals(RETIRED_NOTE))
  return { root: before.root, retired, at: now, keys: [...keys.values()], titles }
}

function parsed(bytes: Buffer): Statement[] {
  try {
    return [parseStatement(bytes)]
  } catch {
    return []
  }
}

const dateOf = (time: number): string => new Date(time).toISOString().slice(0, 10)

const titledUntil = (titles: Statement[]) => Math.max(0, ...titles.map((t) => (t.ended === undefined ? t.until : 0)))

/**
 * Returns when the newest valid title for the very name and mailbox of a lookup was signed, or 0. Renewals keep that
 * time. The start of a title that follows a withdrawal is a node's word, so its issue limits it.
 */
function findExactTitle(titles: Statement[], { name, mailbox }: Lookup, now: number): number {
  const exact = titles.filter((t) => t.subject === name && t.resource === mailbox && now < titledUntil([t]))
  return Math.max(0, ...exact.map((t) => Math.min(t.since, t.issued)))
}

/** Returns an error unless one of an owner's titles for a mailbox is still valid. */
function untitled(owner: Named, q: Lookup, titles: Statement[], now: number): Unsigned | undefined {
  const until = titledUntil(titles)
  if (now < until) return undefined
  const hint =
    "If NAME should own this mailbox, run this where the organisation's key is: " + `sealmq org title NAME ${q.mailbox}`
  if (until) return new Lapsed(owner, `has a title for the mailbox that expired on ${dateOf(until)}`, hint)
  return new Unsigned(owner, 'has no signed title for the mailbox', explain(q.ofMailbox, hint))
}

/** Says why a name is not signed, and what its organisation can do about that. */
function whyUnsigned({ other, past }: Verdict, by?: Authority): [reason: string, hint: string] {
  const sign =
    "ask the service's owner for the output of sealmq id show --key, and sign it in place of any other key, " +
    "where the organisation's key is: sealmq org sign NAME KEY"
  const repair =
    'If a restore has brought back a former key, the owner runs: sealmq mailbox create MAILBOX --ensure. After a ' +
    `theft, it takes its mailboxes back: sealmq mailbox reclaim --yes. If the service has a new key, ${sign}`
  if (other) return ['is not the key that the organisation has signed for this name', explain(by, repair)]
  const renew = "If the service should still have access, run this where the organisation's key is: sealmq renew NAME"
  if (past && !isEarlier(past)) return [`was signed only until ${dateOf(past.until)}`, explain(by, renew)]
  return ['is not signed by the organisation', explain(by, `If the service is genuine, ${sign}`)]
}
