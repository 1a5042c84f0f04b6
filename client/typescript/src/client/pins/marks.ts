// The rule that decides whether an organisation's word counts against a pin. Whoever has the CAs can give a service its
// first organisation, with any dates, so the rule goes by what the pins themselves have recorded.
import { MINUTE, minutes, SECOND } from '../../internal/time.js'
import { isLearned, MARK, type Pin, type Pinned } from './state.js'

/** The organisation whose signature counts for a name. */
export interface PinAuthority {
  /** The service has added it for a scope, which is a consent. */
  chosen: boolean
  /** The earliest date of the organisation in the client's certificate, or Infinity. */
  joined: number
}

export const marksForNewPin = (by?: PinAuthority): number => MARK.recorded | (by ? 0 : MARK.older)

/** Fills in what an older program has not recorded. A person may have accepted the key of such a pin. */
export function withMarks(pin: Pin, by?: PinAuthority): Pin {
  if (pin.marks & MARK.recorded) return pin
  const older = !by || pin.firstSeen < Math.floor(by.joined / SECOND) * SECOND
  const accepted = Math.max(pin.accepted, (minutes(pin.firstSeen) + 1) * MINUTE)
  return { ...pin, accepted, marks: pin.marks | MARK.recorded | (older ? MARK.older : 0) }
}

/** Whether an organisation can vouch for another key than the pinned one. */
export function heeds(pin: Pin, by?: PinAuthority): boolean {
  const { marks } = withMarks(pin, by)
  return !(marks & MARK.added) && (!(marks & MARK.older) || by?.chosen === true)
}

export function markAllOlder(all: Pinned): void {
  for (const pin of all.pins.values()) pin.marks |= MARK.older
  for (const { origin } of all.owners.values()) if (isLearned(origin)) origin.marks |= MARK.older
}
