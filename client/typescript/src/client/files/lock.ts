// The lock that Go programs take: flock(2). Node has no call for it. But such a lock belongs to the open file, not to
// the process that took it. So flock(1) takes it on a descriptor that it inherits, and exits; the lock then lasts until
// this process closes the file or dies. Where that program is missing, claims.ts takes its place.
//
// A lock is taken and released within one turn of the event loop. Otherwise the program could block while it is held,
// for example in a synchronous call of sealmq that needs the same lock.
import { spawnSync } from 'node:child_process'
import { constants, openSync } from 'node:fs'
import { dirname } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { SECOND } from '../../internal/time.js'
import { SealMQError } from '../error.js'
import { backoff, sleep, type Turn } from '../wait.js'
import { withClaim } from './claims.js'
import { adopt, errno, withFile } from './disk.js'

/** Systems where opening a file can lock it: O_EXLOCK with O_NONBLOCK, and on Windows a file that is not shared. */
const OPEN_LOCKED: Partial<Record<NodeJS.Platform, number>> = {
  darwin: 0x24,
  freebsd: 0x24,
  openbsd: 0x24,
  win32: 0x1000_0000,
}

/** How long to wait for a lock: in an attempt of a call that retries, for a change that can be left out, and else. */
export const PATIENCE = { attempt: SECOND, optional: 5 * SECOND, usual: 30 * SECOND }

export class Locked extends SealMQError {
  constructor(path: string) {
    super('config', `another process holds the lock on ${path}`, { retryable: true })
  }
}

/** Repeats an attempt, each time in its turn, while it fails with `Locked`. It stops after `ms` or at the signal. */
export async function retryLocked<T>(
  turn: Turn,
  signal: AbortSignal,
  attempt: () => Promise<T>,
  ms = PATIENCE.usual,
): Promise<T> {
  let deadline: number | undefined
  for (let tries = 0; ; tries++) {
    try {
      return await turn.take(attempt)
    } catch (e) {
      if (!(e instanceof Locked)) throw e
      deadline ??= performance.now() + ms
      await sleep(Math.min(backoff(tries), deadline - performance.now()), signal)
      if (signal.aborted || performance.now() >= deadline) throw e
    }
  }
}

/** Runs `change`, which must be synchronous, with the lock file. It fails with `Locked` if another process has that. */
export async function tryLock<T>(path: string, signal: AbortSignal, change: () => T): Promise<T> {
  await nextTurn() // Many changes in a row must not starve the event loop.
  signal.throwIfAborted()
  const flags = OPEN_LOCKED[process.platform] ?? 0
  const changeIf = (locked: boolean) => {
    if (!locked) throw new Locked(path)
    return change()
  }
  return withFile(openLockFile(path, flags), (fd) => {
    adopt(fd, dirname(path))
    const locked = flags !== 0 || flock(fd, path)
    return locked === undefined ? withClaim(`${path}.claims`, changeIf) : changeIf(locked)
  })
}

function openLockFile(path: string, flags: number): number {
  try {
    return openSync(path, constants.O_RDWR | constants.O_CREAT | flags, 0o600)
  } catch (e) {
    throw errno(e) === 'EAGAIN' || errno(e) === 'EBUSY' ? new Locked(path) : e
  }
}

/** Returns whether it has got the lock, or nothing if there is no program flock or this process may not start it. */
function flock(fd: number, path: string): boolean | undefined {
  try {
    const { status, error } = spawnSync('flock', ['-x', '-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', fd] })
    if (status !== 0 && status !== 1) throw error ?? new Error(`flock exited with status ${status}`)
    return status === 0
  } catch (cause) {
    if (errno(cause) === 'ENOENT' || errno(cause) === 'ERR_ACCESS_DENIED') return undefined
    const hint = "Put the identity's directory on a file system that has locks, or mount it read-only"
    throw new SealMQError('config', `${path} cannot be locked`, { cause, hint })
  }
}
