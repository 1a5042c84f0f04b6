// The rule that decides which messages of a sender are accepted. It judges a message by what was true when it was
// stored, unless a person has distrusted its key since.
import { EMPTY, unhex } from '../../internal/bytes.js'
import { SealMQError, shellWord } from '../error.js'
import { OVERLAP, type Verdict } from '../org/statement.js'
import { pinOf } from './combine.js'
import { consentFor } from './decisions.js'
import { heeds, type PinAuthority, withMarks } from './marks.js'
import { blocked, Claim, judge, namesake, replaced, type Standing, type Trust } from './names.js'
import type { Pin, Pinned } from './state.js'
import { askRule, type Change } from './store.js'

/** What the client knows about a sender besides the pins. */
export interface Evidence {
  verdict: Verdict
  /** The key that the organisation has signed next. */
  successor?: string
  by?: PinAuthority
  /** The nodes' word that all certificates of the name are retired or blocked. */
  retired?: boolean
  /** Set unless there is a valid signature. A pin can stand in for it, for messages that were stored by a time. */
  unsigned?: { error: SealMQError; pinCountsUntil: number }
  /** The client's own keys if the sender has its name. A node must then show what has replaced the sender's key. */
  ownKeys?: readonly string[]
}

/** Which messages of a sender are accepted, and as what. */
export interface Acceptance {
  trust: Trust
  moved?: boolean
  /** `trust` holds for messages that were stored by then. A later one fails with `late`. */
  until: number
  late?: SealMQError
}

const wasReplaced = ({ past, other }: Verdict): boolean => Boolean(past && other)

/** Decides about a sender, and pins no new name. A person's decisions overrule the organisation and the pins. */
export function judgeSender(all: Pinned, changes: Change[], c: Claim, evidence: Evidence): Acceptance {
  const { ownKeys, verdict, by } = evidence
  if (ownKeys && (!wasReplaced(verdict) || c.keys.some((key) => ownKeys.includes(key)))) throw namesake(c)
  const pin = pinOf(all, c.name)
  if (!pin || !c.from(pin.principal)) return judgeByEvidence(all, changes, c, evidence)
  const found = askRule(all, (all, changes) => judgeByEvidence(all, changes, c, evidence))
  const accepted = found.value
  const consent = consentFor(pin, c.key)
  const known = c.key === pin.key || pin.former.some((f) => f.key === c.key)
  if (!accepted || !(known || accepted.moved || c.succeeds(pin.key))) {
    if (consent) return { trust: 'former', until: consent, late: distrusted(c) }
    if (pin.blocked && known) throw advise(c, blocked(pin, c), 'allow-earlier')
    if (consent === 0 || (accepted && (verdict.past?.since ?? Infinity) < pin.accepted)) throw distrusted(c)
    if (accepted && verdict.past && (!heeds(pin, by) || verdict.past.since < withMarks(pin, by).accepted))
      throw distrusted(c, 'was once signed, but is not the pinned key')
  }
  changes.push(...found.changes)
  if (!accepted) throw found.refusal
  return { ...accepted, until: Math.max(accepted.until, consent ?? 0) }
}

/**
 * Decides about a message that the client's own identity has accepted from a sender, and sealed again at a time. The
 * copy does not name the sender's key, so it counts as one of a distrusted key if it could be.
 */
export function judgeCopy(all: Pinned, sender: string, copied: number): void {
  const pin = pinOf(all, sender)
  if (!pin || pin.distrusted.some((d) => copied <= (consentFor(pin, d.key) || -1))) return
  if (pin.blocked) throw blocked(pin, new Claim(sender, EMPTY, ''))
  const last = pin.distrusted.at(-1)
  if (last && copied < pin.accepted) throw distrusted(new Claim(sender, unhex(last.key), ''))
}

function judgeByEvidence(all: Pinned, changes: Change[], c: Claim, evidence: Evidence): Acceptance {
  const { verdict, unsigned, by } = evidence
  const byStatement = judgeByPastStatement(all, c, evidence)
  if (byStatement) return byStatement
  const signed = verdict.signed?.since
  const accept = (standing: Standing) => extendOverlap(c, acceptanceOf(c, standing), pinOf(all, c.name), evidence)
  if (!unsigned) return accept(judge(all, changes, c, { by, signed }))
  const forAll =
    '. In place of that, confirm the key with its owner, and open them for every receiver ' +
    `where the organisation's key is: sealmq org sign ${shellWord(c.name)} ${c.key} --earlier`
  const late = advise(c, unsigned.error, pinOf(all, c.name) ? 'allow-earlier' : 'add', verdict.past ? '' : forAll)
  const proposed: Change[] = []
  let byPin: Acceptance
  try {
    byPin = accept(judge(all, proposed, c, { by, knownOnly: true }))
  } catch {
    changes.push(...proposed)
    throw late
  }
  // A pin that moved to a replaced key would be newer than the statement for its replacement, and would refuse that.
  if (wasReplaced(verdict)) byPin = { ...byPin, trust: 'former', moved: false }
  else changes.push(...proposed)
  const until = Math.max(unsigned.pinCountsUntil, verdict.past?.until ?? 0)
  return until < byPin.until ? { ...byPin, until, late } : byPin
}

/** Accepts the earlier messages of a key that was signed, and that the pins do not know. */
function judgeByPastStatement(all: Pinned, c: Claim, { verdict, unsigned }: Evidence): Acceptance | undefined {
  const { past, other } = verdict
  if (!past || all.isKnownOnly || !unsigned) return undefined
  const pin = pinOf(all, c.name)
  if (!c.from(pin ? pin.principal : c.name)) return undefined
  if (!pin) return { trust: 'former', until: past.until, late: unsigned.error }
  if (pin.blocked || c.keys.includes(pin.key)) return undefined
  // A key that descends from a former one, and has no statement of its own, may be a thief's.
  if (pin.former.some((f) => f.key === c.key || (c.succeeds(f.key) && past.since <= f.replaced))) return undefined
  // A node may be hiding that the pinned key has replaced this one.
  const end = !other && past.since < pin.firstSeen ? pin.firstSeen + OVERLAP : Infinity
  return { trust: 'former', until: Math.min(past.until, end), late: unsigned.error }
}

export function acceptanceOf(c: Claim, { trust, moved, replaced: at = 0 }: Standing): Acceptance {
  return trust === 'former' ? { trust, until: at + OVERLAP, late: replaced(c) } : { trust, moved, until: Infinity }
}

/**
 * Returns the acceptance of a former key after a late signature for its successor. Only the statement from the very
 * next rekey counts, or a node could revive a key by hiding all statements but the newest.
 */
export function extendOverlap(
  c: Claim,
  accepted: Acceptance,
  known: Pick<Pin, 'key' | 'former'> | undefined,
  { verdict, successor }: Evidence,
): Acceptance {
  const i = known?.former.findIndex((f) => f.key === c.key) ?? -1
  if (!known || i < 0 || accepted.trust !== 'former') return accepted
  if (verdict.past && replacedBySameRekey(known, i, successor))
    return { ...accepted, until: Math.max(accepted.until, verdict.past.until) }
  if (!verdict.signed) return accepted
  const { code, detail, hint } = replaced(c)
  const advice =
    'If the rekey was routine, the message opens once the organisation has signed the new key in place of this one: ' +
    `sealmq org sign ${shellWord(c.name)} KEY`
  return { ...accepted, late: new SealMQError(code, detail, { hint: `${hint}. ${advice}` }) }
}

/**
 * Whether the rekey that replaced a former key has brought in `successor`. That can take two steps in one minute, the
 * first of them to a prepared key that nobody has used or signed.
 */
function replacedBySameRekey(known: Pick<Pin, 'key' | 'former'>, former: number, successor?: string): boolean {
  for (const next of known.former.slice(former + 1)) {
    if (next.key === successor) return true
    if (next.replaced !== known.former[former]?.replaced) return false
  }
  return known.key === successor
}

const DISTRUSTED = 'is distrusted, because the name was blocked or another key was accepted for it'

function distrusted(c: Claim, reason = DISTRUSTED): SealMQError {
  return advise(c, c.refused(reason, 'If this key was stolen, its messages may be forged'), 'allow-earlier')
}

/** Adds the subcommand of `sealmq trust` that opens a sender's earlier messages to the hint of an error. */
function advise(c: Claim, e: SealMQError, command: string, more = ''): SealMQError {
  const hint =
    `${e.hint}. To open only its earlier messages, confirm the fingerprint ${c.fingerprint} with its owner, and run: ` +
    `sealmq trust ${command} ${shellWord(c.name)} ${c.key}${more}`
  return new SealMQError(e.code, e.detail, { hint })
}
