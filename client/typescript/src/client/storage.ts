// A place for keys, pins and tracked messages that the program provides, such as a database.
import { EMPTY } from '../internal/bytes.js'
import { SECOND } from '../internal/time.js'
import { type CallOptions, deadlineOf } from './conn/retry.js'
import { closed, ranOut, SealMQError, usual } from './error.js'
import { backoff, sleep, within } from './wait.js'

/**
 * A backend that replaces local files, such as a database, a bucket or a secret manager. All processes of one identity
 * should share a storage, and each identity needs its own. The values are those of the Go client's `Storage`.
 *
 * Names consist of up to 80 characters from a-z, 0-9 and '-'. A version is any non-empty string that changes with every
 * save, such as a counter or an ETag. `signal` is aborted when the client stops waiting for a call.
 */
export interface Storage {
  /** Returns the latest value and version of a name, or nothing if the name does not exist. */
  load(name: string, signal: AbortSignal): Promise<{ value: Uint8Array; version: string } | null | undefined>
  /**
   * An atomic compare-and-swap. If the name still has `version`, which is empty for a name that does not exist, it
   * stores the value durably and returns the new version. Otherwise it returns `false`. If `value` is empty, it may
   * delete the name and return an empty version.
   */
  save(name: string, value: Buffer, version: string, signal: AbortSignal): Promise<string | false>
}

/** The limit for one read of a storage, or for one change with all its attempts. */
const TIMEOUT = 10 * SECOND

/** Thrown inside `withStorage` if another process has changed a value since it was loaded. */
export class Conflict extends Error {}

/** The failure of a storage. Unlike that of a file, it is expected to pass. */
export class StorageFailed extends SealMQError {
  constructor(cause: unknown) {
    super('config', 'the storage failed', { cause, retryable: true })
  }
}

export function checkStorage(storage: Storage): Storage {
  if (typeof storage?.load === 'function' && typeof storage.save === 'function') return storage
  throw usual('bad_request', 'a storage must have the methods load and save')
}

/** Calls a storage until a signal is aborted, and checks what it returns. */
export class Values {
  constructor(
    readonly storage: Storage,
    readonly signal: AbortSignal,
  ) {}

  /** The value and the version are empty if the name does not exist. */
  async load(name: string): Promise<{ value: Buffer; version: string }> {
    const found = await this.#call(() => this.storage.load(name, this.signal))
    if (found === undefined || found === null) return { value: EMPTY, version: '' }
    if (!(found.value instanceof Uint8Array) || typeof found.version !== 'string')
      throw new SealMQError('config', "the storage's load must return nothing, or bytes and a version that is a string")
    return { value: Buffer.from(found.value), version: found.version }
  }

  async save(name: string, value: Buffer, version: string): Promise<string> {
    const next = await this.#call(() => this.storage.save(name, Buffer.from(value), version, this.signal))
    if (next === false) throw new Conflict()
    if (typeof next !== 'string' || (!next && value.length))
      throw new SealMQError('config', "the storage's save must return false, or the new version as a string")
    return next
  }

  async #call<T>(call: () => Promise<T>): Promise<T> {
    try {
      this.signal.throwIfAborted()
      const calling = async () => ({ result: await call() })
      const answer = await within(calling(), Infinity, this.signal)
      if (!answer) throw this.signal.reason
      return answer.result
    } catch (cause) {
      throw cause instanceof SealMQError ? cause : new StorageFailed(cause)
    }
  }
}

/** Runs `attempt` until no other process comes in between. `life` and the options of a call end it. */
export async function withStorage<T>(
  storage: Storage,
  life: AbortSignal,
  attempt: (values: Values) => Promise<T>,
  call: CallOptions = {},
): Promise<T> {
  if (life.aborted) throw closed()
  const left = deadlineOf(call) - performance.now()
  const [over, done] = [new AbortController(), new AbortController()]
  void sleep(Math.min(left, TIMEOUT), life, call.signal, done.signal).then(() => {
    if (done.signal.aborted) return
    if (life.aborted) over.abort(closed())
    else if (call.signal?.aborted || left < TIMEOUT) over.abort(ranOut(undefined, call.signal))
    else over.abort(new Error(`no result within ${TIMEOUT / SECOND} s`))
  })
  try {
    for (let conflicts = 0; ; conflicts++) {
      try {
        return await attempt(new Values(storage, over.signal))
      } catch (e) {
        if (!(e instanceof Conflict)) throw e
      }
      await sleep(backoff(conflicts) / 4, over.signal)
    }
  } finally {
    done.abort()
  }
}

/** Returns a storage that lasts as long as the process. */
export function memoryStorage(): Storage {
  const all = new Map<string, { value: Buffer; version: string }>()
  let versions = 0
  return {
    load: async (name) => all.get(name),
    async save(name, value, version) {
      if ((all.get(name)?.version ?? '') !== version) return false
      if (!value.length) return all.delete(name) && ''
      all.set(name, { value, version: `${++versions}` })
      return `${versions}`
    },
  }
}
