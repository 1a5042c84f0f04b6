// Looks up what organisations have signed about names, and judges claims by it. Nodes only supply the statements. The
// keys that verify them come from the client's certificate and options, and the time from its clock.
import { EMPTY } from '../../internal/bytes.js'
import { MINUTE, SECOND } from '../../internal/time.js'
import type { Credentials } from '../conn/credentials.js'
import { retry } from '../conn/retry.js'
import { CONTROL, type Routes } from '../conn/routes.js'
import { asError, isCode, notYet, SealMQError, shellWord } from '../error.js'
import { type Claim, judge, type Standing, type Vouched } from '../pins/names.js'
import type { PinStore } from '../pins/store.js'
import { Recent } from '../recent.js'
import { type Scope, scopeOf } from './scopes.js'
import { entitles, isFrom, isPrincipal, parseStatement, type Statement, type Verdict, verdictOf } from './statement.js'

/** For how long the client relies on statements before it asks for them again. */
const FRESH_FOR = 5 * MINUTE
/** The limit for a lookup that a message depends on. */
const LOOK_UP_WITHIN = 5 * SECOND
/** The limit for a lookup that only sets `Message.signed`, and the pause after it has failed. */
const GLANCE = { within: SECOND, again: MINUTE }
const NAMES_KEPT = 32_768
const TITLES_KEPT = 256

/** The error for a name or a title that lacks the signature of an organisation. */
export class Unsigned extends SealMQError {
  /** NAME in the hint stands for the owner's name. */
  constructor({ name, fingerprint }: Named, reason: string, hint: string) {
    const detail = `"${name}" ${fingerprint ? `with the key ${fingerprint} ` : ''}${reason}`
    super('key_changed', detail, { hint: hint.replaceAll('NAME', () => shellWord(name)) })
  }
}

interface Named {
  name: string
  fingerprint?: string
}

/** What was decided about the sender of a session. It holds until the pins or the rules change, or until `again`. */
export interface Judged {
  /** It is missing if the sender is refused, with `unsigned.error`. */
  standing?: Standing
  signed: boolean
  again: number
  /** Set if the name must be signed and is not. If it is pinned, messages that were stored by a time still open. */
  unsigned?: { error: Unsigned; storedBy: number }
}

/** The organisation whose signature counts for a name or a mailbox. */
interface Authority {
  key: string
  /** Whether the client refuses what the organisation has not signed. */
  enforced: boolean
  since: number
}

/** A question about a name, and about its title for a mailbox unless that is empty. */
interface Lookup {
  name: string
  mailbox: string
  ofName?: Authority
  ofMailbox?: Authority
  glance?: boolean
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
  at: number
  keys: Statement[]
  titles: { title: Statement; root: string; at: number }[]
}

export class Directory {
  readonly #names = new Recent<Remembered>(NAMES_KEPT)

  constructor(
    readonly life: AbortSignal,
    readonly routes: Routes,
    readonly credentials: Credentials,
    readonly scopes: readonly Scope[],
    readonly self: Claim,
  ) {}

  /** Changes when a new certificate has other rules for names. Earlier decisions then no longer hold. */
  get revision(): number {
    return this.credentials.rulesRevision
  }

  /** Decides about a sender with another name than the client's, by its organisation and then by the pins. */
  async judgeSender(sender: Claim, pins: PinStore): Promise<Judged> {
    const now = Date.now()
    const by = this.#authorityOf(sender.name)
    const verdictOn = ({ keys }: Found) => verdictOf(keys, sender.keys, now)
    let found: Found = { keys: [], titles: [] }
    if (by && isPrincipal(sender.name)) {
      const lookup = { name: sender.name, mailbox: '', ofName: by, glance: !by.enforced }
      found = await this.#find(lookup, (known) => !by.enforced || verdictOn(known).signed !== undefined)
    }
    const verdict = verdictOn(found)
    const judged: Judged = { signed: false, again: Math.min(now + FRESH_FOR, verdict.signed?.until ?? Infinity) }
    const vouched: Vouched = {}
    if (by?.enforced) {
      if (verdict.signed) vouched.signed = verdict.signed.since
      else if (found.failed) throw found.failed
      else if (verdict.replaced) vouched.superseded = verdict.replaced
      else {
        vouched.knownOnly = true
        judged.again = now + SECOND
        judged.unsigned = { error: unsignedSender(sender, verdict), storedBy: Math.max(by.since, verdict.expired ?? 0) }
      }
    }
    try {
      judged.standing = await pins.decide((all, changes) => judge(all, changes, sender, vouched))
      judged.signed = verdict.signed !== undefined && judged.standing.trust !== 'former'
    } catch (e) {
      if (!judged.unsigned || !isCode(e, 'key_changed')) throw e
    }
    return judged
  }

  /** Completes the decision about a sender with the client's own name. The certificate says whether that is signed. */
  judgeSelf(standing: Standing): Judged {
    const [now, name] = [Date.now(), this.credentials.membership?.name]
    const signed = standing.trust === 'pinned' && !!name?.key && this.self.keys.includes(name.key) && now < name.until
    return { standing, signed, again: now + FRESH_FOR }
  }

  /**
   * Returns what organisations have signed about the owner of a mailbox. It throws if the name or the title is not
   * signed although the client enforces that. With `always`, it requires both in any case.
   */
  async checkOwner(owner: Claim, mailbox: string, always = false): Promise<{ signed?: number; titled?: boolean }> {
    if (this.self.is(owner.name, owner.key)) return {}
    const [now, lookup] = [Date.now(), this.#lookupFor(owner.name, mailbox)]
    const titled = always || lookup.ofMailbox?.enforced === true
    if (!titled && !lookup.ofName?.enforced) return {}
    const check = ({ keys, titles }: Found): Statement | Unsigned => {
      const verdict = verdictOf(keys, owner.keys, now)
      if (!verdict.signed) return new Unsigned(owner, ...whyUnsigned(verdict))
      return (titled && untitled(owner, mailbox, titles, now)) || verdict.signed
    }
    const found = await this.#find(lookup, (known) => !(check(known) instanceof Unsigned))
    const result = check(found)
    if (result instanceof Unsigned) throw found.failed ?? result
    return { signed: result.since, titled }
  }

  /**
   * Throws unless the owner that a node has listed for a mailbox has a title for it. That only saves work: the key that
   * a message is sealed to must pass `checkOwner`.
   */
  async checkSubscriber(name: string, mailbox: string): Promise<void> {
    const [now, lookup] = [Date.now(), this.#lookupFor(name, mailbox)]
    const check = (titles: Statement[] = []) => untitled({ name }, mailbox, titles, now)
    const found = lookup.ofMailbox && (await this.#find(lookup, ({ titles }) => !check(titles)))
    const refusal = check(found?.titles)
    if (refusal) throw found?.failed ?? refusal
  }

  #authorityOf(name: string): Authority | undefined {
    const scope = scopeOf(this.scopes, name)
    if (scope) return { key: scope.key, enforced: true, since: scope.since }
    const m = this.credentials.membership
    return m && { key: m.signer.key, enforced: m.enforced > 0, since: m.enforced }
  }

  #lookupFor(name: string, mailbox: string): Lookup {
    return { name, mailbox, ofName: this.#authorityOf(name), ofMailbox: this.#authorityOf(mailbox) }
  }

  #recall({ name, ofName }: Lookup): Remembered {
    const known = this.#names.get(name)
    return known && known.root === ofName?.key ? known : { root: ofName?.key, at: -Infinity, keys: [], titles: [] }
  }

  /** Asks the cluster, unless the statements that the client remembers are fresh and `enough`. */
  async #find(q: Lookup, enough: (known: Found) => boolean): Promise<Found> {
    const now = Date.now()
    const fresh = (at: number) => Math.abs(now - at) < FRESH_FOR
    const before = this.#recall(q)
    const known = select(before, q, fresh)
    if (fresh(before.at) && enough(known)) return known
    try {
      const ask = () => this.routes.ask(CONTROL, 'statement_list', { name: q.name, mailbox: q.mailbox, after: EMPTY })
      const reply = await retry(this.life, { timeout: q.glance ? GLANCE.within : LOOK_UP_WITHIN }, 'asks', ask)
      // Another lookup may have learned more in the meantime.
      return select(this.#names.set(q.name, merged(this.#recall(q), q, reply.statements, now)), q, fresh)
    } catch (e) {
      // Otherwise every session would wait for a cluster that cannot answer.
      if (q.glance) this.#names.set(q.name, { ...this.#recall(q), at: now + GLANCE.again - FRESH_FOR })
      return { ...select(this.#recall(q), q, () => true), failed: notYet(asError(e)) }
    }
  }
}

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
      if (s.issued > (keys.get(s.key)?.issued ?? -1) && isFrom(s, q.ofName.key)) keys.set(s.key, s)
    } else if (q.ofMailbox && entitles(s, q.name, q.mailbox) && isFrom(s, q.ofMailbox.key)) {
      titles.push({ title: s, root: q.ofMailbox.key, at: now })
    }
  }
  return { root: before.root, at: now, keys: [...keys.values()], titles }
}

function parsed(bytes: Buffer): Statement[] {
  try {
    return [parseStatement(bytes)]
  } catch {
    return []
  }
}

const dateOf = (time: number): string => new Date(time).toISOString().slice(0, 10)

/** Returns an error unless one of an owner's titles for a mailbox is still valid. */
function untitled(owner: Named, mailbox: string, titles: Statement[], now: number): Unsigned | undefined {
  const until = Math.max(0, ...titles.map((title) => title.until))
  if (now < until) return undefined
  return new Unsigned(
    owner,
    until ? `has a title for the mailbox that expired on ${dateOf(until)}` : 'has no signed title for the mailbox',
    `If NAME should own this mailbox, run this where the organisation's key is: sealmq org title NAME ${mailbox}`,
  )
}

/** Says why a name is not signed, and what its organisation can do about that. */
function whyUnsigned({ other, expired }: Verdict): [reason: string, hint: string] {
  const sign =
    "ask the service's owner for the output of sealmq id show --key, and run this where the organisation's key is: " +
    'sealmq org sign NAME KEY'
  if (other)
    return ['is not the key that the organisation has signed for this name', `If the service has a new key, ${sign}`]
  if (expired)
    return [`was signed only until ${dateOf(expired)}`, "Run this where the organisation's key is: sealmq renew NAME"]
  return ['is not signed by the organisation', `If the service is genuine, ${sign}`]
}

function unsignedSender(sender: Claim, verdict: Verdict): Unsigned {
  const [reason, hint] = whyUnsigned(verdict)
  const earlier =
    `To open only its earlier messages, confirm the fingerprint ${sender.fingerprint} with its owner, and run: ` +
    `sealmq trust add NAME ${sender.key}`
  return new Unsigned(sender, reason, `${hint}. ${earlier}`)
}
