// Ways to wait.
import { MINUTE, SECOND } from '../internal/time.js'

export const ignore = (): void => {}

const listeners = new WeakMap<AbortSignal, Set<() => void>>()

/**
 * Calls `f` when the signal is aborted from now on, and returns what takes that back. Thousands of calls may share a
 * signal, so they share one listener. It is removed with the last of them, because Node.js never frees a signal from
 * `AbortSignal.any` that has one.
 */
export function onAbort(signal: AbortSignal | undefined, f: () => void): () => void {
  if (!signal) return ignore
  const all = listeners.get(signal) ?? listeners.set(signal, new Set()).get(signal)!
  if (!all.size) signal.addEventListener('abort', tellAll)
  all.add(f)
  return () => {
    if (all.delete(f) && !all.size) signal.removeEventListener('abort', tellAll)
  }
}

function tellAll(this: AbortSignal): void {
  for (const f of listeners.get(this) ?? []) f()
}

/** Waits for a promise, but no longer than `ms` or until a signal is aborted: then the result is undefined. */
export function within<T>(
  promise: Promise<T>,
  ms: number,
  ...signals: (AbortSignal | undefined)[]
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const end = () => {
      clearTimeout(timer)
      for (const remove of removals) remove()
      resolve(undefined)
    }
    const timer = ms < 2 ** 31 ? setTimeout(end, Math.max(ms, 0)) : undefined
    const removals = signals.map((signal) => onAbort(signal, end))
    promise.then(resolve, reject).then(end)
    if (signals.some((signal) => signal?.aborted)) end()
  })
}

export const sleep = (ms: number, ...signals: (AbortSignal | undefined)[]) =>
  within(new Promise<void>(ignore), ms, ...signals)

/** How long to wait after some failed attempts. Half of it is random, so that clients do not all come back at once. */
export const backoff = (failures: number, asked = 0): number =>
  Math.max((Math.min(10 * 2 ** failures, 500) * (1 + Math.random())) / 2, Math.min(asked, MINUTE))

/** Runs tasks one at a time. */
export class Turn {
  #last: Promise<unknown> = Promise.resolve()
  #tasks = 0
  get busy(): boolean {
    return this.#tasks > 0
  }
  take<T>(task: () => T | Promise<T>): Promise<T> {
    this.#tasks++
    const result = this.#last.then(task).finally(() => this.#tasks--)
    this.#last = result.then(ignore, ignore)
    return result
  }
}

/** Lets callers share a task that is under way. */
export class Shared<T> {
  #running?: Promise<T>
  run(task: () => Promise<T>): Promise<T> {
    return (this.#running ??= task().finally(() => (this.#running = undefined)))
  }
}

/** For how long a task that may hang holds up the next one with its key. */
const FLIGHT_PATIENCE = SECOND

/** Lets callers with the same key share tasks. Each gets the result of one that began after its call. */
export class Flights<T> {
  readonly #newest = new Map<string, { begun: boolean; result: Promise<T> }>()

  runFresh(key: string, task: () => Promise<T>): Promise<T> {
    const before = this.#newest.get(key)
    if (before && !before.begun) return before.result
    const run = async (): Promise<T> => {
      await (before && within(before.result.catch(ignore), FLIGHT_PATIENCE))
      flight.begun = true
      try {
        return await task()
      } finally {
        if (this.#newest.get(key) === flight) this.#newest.delete(key)
      }
    }
    const flight = { begun: false, result: run() }
    this.#newest.set(key, flight)
    return flight.result
  }
}

/** Wakes those who wait for something to change. */
export class Bell {
  #waiting: (() => void)[] = []
  ring(): void {
    if (this.#waiting.length) for (const wake of this.#waiting.splice(0)) wake()
  }
  next(): Promise<void> {
    return new Promise((wake) => this.#waiting.push(wake))
  }
  async until(holds: () => unknown): Promise<void> {
    while (!holds()) await this.next()
  }
}
