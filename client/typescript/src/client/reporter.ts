// Prints the trouble that a program does not listen for. Logs travel further than messages do, so a report has codes
// and stacks, but no name and no text of an error.
import { SECOND } from '../internal/time.js'
import { PostponedError, SealMQError } from './error.js'

/** How often each kind of failure is printed at most. */
const REPORT_EVERY = 60 * SECOND
const FRAME = /^ +at .*(:\d+:\d+\)?|\((<anonymous>|native|index \d+)\))$/

/** Returns the calls in the stack of an error. The stack begins with the message, which may have several lines. */
function framesOf(error: unknown): string | undefined {
  if (!(error instanceof Error) || typeof error.stack !== 'string') return undefined
  const header = error.stack.indexOf(`: ${error.message}\n`)
  const lines = error.stack.slice(header < 0 ? 0 : header + `: ${error.message}`.length).split('\n')
  let first = lines.length
  while (first > 1 && FRAME.test(lines[first - 1])) first--
  return lines.slice(first).join('\n') || undefined
}

export class Reporter {
  readonly #printed = new Map<string, { at: number; skipped: number }>()
  #inOutage = false

  /** Reports an event that has no listener. Dead letters and outages count only while a worker is running. */
  reportEvent(event: string, error: unknown, working: boolean): void {
    const code = error instanceof SealMQError ? error.code : undefined
    switch (event) {
      case 'failed':
      case 'receiptFailed':
        if (error instanceof PostponedError) this.#printLimited(event, error.detail, REPORT_EVERY)
        else this.#printLimited(event, `a handler threw an error${code ? ` (${code})` : ''}`, REPORT_EVERY, error)
        break
      case 'refused':
        this.#printLimited(event, `a message was refused (${code})`, REPORT_EVERY)
        break
      case 'warning':
        this.#printLimited(event, `${code}`, Infinity)
        break
      case 'newOwner':
        this.#printLimited(event, 'a mailbox has a new owner, which can read what is sent from now on', REPORT_EVERY)
        break
      case 'dead':
        if (working) this.#printLimited(event, 'a message was moved to the dead-letter queue', REPORT_EVERY)
        break
      case 'outage': // It needs no limit, because trouble must last for seconds to be an outage.
        this.#inOutage = working
        if (working) print(event, `a worker cannot use the cluster, and keeps trying (${code})`)
        break
      case 'recovered':
        if (this.#inOutage) process.emitWarning('the cluster is available again', 'SealMQWarning')
        this.#inOutage = false
    }
  }

  #printLimited(event: string, what: string, every: number, thrown?: unknown): void {
    const [now, last] = [performance.now(), this.#printed.get(event + what)]
    if (last && now - last.at < every) {
      last.skipped++
      return
    }
    this.#printed.set(event + what, { at: now, skipped: 0 })
    print(event, last?.skipped ? `${what}, and ${last.skipped} more since the last report` : what, framesOf(thrown))
  }
}

function print(event: string, what: string, detail?: string): void {
  const advice = `For details, listen to the client's event '${event}'. For silence, set the option quiet`
  process.emitWarning(`${what}. ${advice}`, { type: 'SealMQWarning', detail })
}
