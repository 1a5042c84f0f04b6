// What a person has decided about the earlier keys of a name.
import { STEPS_MAX } from '../../envelope/index.js'
import { MINUTE, minutes } from '../../internal/time.js'
import { OVERLAP } from '../org/statement.js'
import { MARK, newPin, type Pin } from './state.js'

type Keys = Pin['former']

/** For how many distrusted and former keys together the file has room. */
const ROOM = STEPS_MAX - 1
/** The marks follow as the last byte. */
const DIVIDER = '00'.repeat(31)

const lastOf = (keys: Keys, n: number): Keys => keys.slice(Math.max(0, keys.length - n))
const withoutConsent = (keys: { key: string }[]): Keys => keys.map(({ key }) => ({ key, replaced: 0 }))
const nextMinute = (): number => (minutes(Date.now()) + 1) * MINUTE

/** By when the messages of a distrusted key must have been stored. It is 0 without consent. */
export function consentFor(pin: Pin, key: string): number | undefined {
  const from = pin.distrusted.find((d) => d.key === key)?.replaced
  return from && from + OVERLAP
}

export function withBlock(pin: Pin): Pin {
  return { ...pin, blocked: true, forked: false, distrusted: withoutConsent(pin.distrusted) }
}

export function withAcceptedKey(pin: Pin, key: string): Pin {
  const others = withoutConsent([...pin.distrusted, ...pin.former, pin]).filter((d) => d.key !== key)
  const distrusted = lastOf(others, ROOM)
  return { ...newPin(pin.name, key, pin.principal), marks: pin.marks, accepted: nextMinute(), distrusted }
}

/** `before` defaults to when a person accepted another key in the place of this one, or else to now. */
export function withConsent(pin: Pin, key: string, before?: number): { pin: Pin; until: number } {
  const accepted = key !== pin.key && consentFor(pin, key) !== undefined ? pin.accepted : 0
  const until = before === undefined ? accepted || nextMinute() : minutes(before) * MINUTE
  const distrusted = lastOf([...pin.distrusted.filter((d) => d.key !== key), { key, replaced: until - OVERLAP }], ROOM)
  return { pin: { ...pin, distrusted, former: lastOf(pin.former, ROOM - distrusted.length) }, until }
}

/** The list of former keys in the file. It has the decisions in front, up to a divider. */
export function joinFormer(pin: Pin): Keys {
  // Without the divider, such a pin becomes no weaker.
  const needsRoom = pin.marks === MARK.recorded && pin.former.length > ROOM
  if (!pin.accepted && !pin.distrusted.length && (!pin.marks || needsRoom)) return pin.former
  const former = lastOf(pin.former, ROOM)
  const divider = { key: DIVIDER + pin.marks.toString(16).padStart(2, '0'), replaced: pin.accepted }
  return [...lastOf(pin.distrusted, ROOM - former.length), divider, ...former]
}

export function splitFormer(stored: Keys): Pick<Pin, 'former' | 'accepted' | 'distrusted' | 'marks'> {
  const i = stored.findLastIndex((f) => f.key.startsWith(DIVIDER))
  if (i < 0) return { former: stored, accepted: 0, distrusted: [], marks: 0 }
  const marks = Number.parseInt(stored[i].key.slice(-2), 16)
  return { former: stored.slice(i + 1), accepted: stored[i].replaced, distrusted: stored.slice(0, i), marks }
}
