// Warnings about calls that succeed, but probably not as the program has meant them.
import { DAY, HOUR, MINUTE } from '../internal/time.js'
import type { Core } from './core.js'
import type { SealMQError } from './error.js'

/** Bounds the warnings in a minute, however many mailboxes a program uses. */
const MAX_WARNINGS = 1000
const recent = new WeakMap<Core, { since: number; subjects: Set<string> }>()

/** Emits at most one warning a minute for each subject, because a program may give cause with every message. */
export function warnRarely(core: Core, subject: string, warning: () => SealMQError): void {
  const now = performance.now()
  let given = recent.get(core)
  if (!given || now - given.since >= MINUTE) {
    given = { since: now, subjects: new Set() }
    recent.set(core, given)
  }
  if (given.subjects.has(subject) || given.subjects.size >= MAX_WARNINGS) return
  given.subjects.add(subject)
  core.emit('warning', warning())
}

/** Writes a duration to the minute, in the largest unit that divides it. */
export function formatSpan(ms: number): string {
  const rounded = Math.round(ms / MINUTE) * MINUTE
  if (rounded < MINUTE) return 'less than a minute'
  if (rounded % DAY === 0) return `${rounded / DAY}d`
  return rounded % HOUR === 0 ? `${rounded / HOUR}h` : `${rounded / MINUTE}m`
}
