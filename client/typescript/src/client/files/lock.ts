// The lock that Go programs take: flock(2). Node has no call for it. But such a lock belongs to the open file, not to
// the process that took it. So flock(1) takes it on a descriptor that it inherits, and exits; the lock then lasts until
// this process closes the file or dies. Where that program is missing, claims.ts takes its place.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { constants, type FileHandle, open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { SealMQError } from '../error.js'
import { sleep } from '../wait.js'
import { withClaim } from './claims.js'
import { adopt, errno, withFile } from './disk.js'

/** Systems where opening a file can lock it: O_EXLOCK with O_NONBLOCK, and on Windows a file that is not shared. */
const OPEN_LOCKED: Partial<Record<NodeJS.Platform, number>> = {
  darwin: 0x24,
  freebsd: 0x24,
  openbsd: 0x24,
  win32: 0x1000_0000,
}

/** Runs `change` while no other process holds the lock file. `signal` ends the wait for it. */
export function withLock<T>(path: string, signal: AbortSignal, change: () => Promise<T>): Promise<T> {
  const flags = OPEN_LOCKED[process.platform] ?? 0
  return withFile(openWhenFree(path, flags, signal), async (f) => {
    await adopt(f, dirname(path))
    return flags || (await flock(f, path, signal)) ? change() : withClaim(`${path}.claims`, signal, change)
  })
}

async function openWhenFree(path: string, flags: number, signal: AbortSignal): Promise<FileHandle> {
  for (;;) {
    signal.throwIfAborted()
    try {
      return await open(path, constants.O_RDWR | constants.O_CREAT | flags, 0o600)
    } catch (e) {
      if (errno(e) !== 'EAGAIN' && errno(e) !== 'EBUSY') throw e
    }
    await sleep(10, signal)
  }
}

/** Returns false if there is no program flock, or if this process may not start programs. */
async function flock(f: FileHandle, path: string, signal: AbortSignal): Promise<boolean> {
  try {
    const [status] = await once(
      spawn('flock', ['-x', '3'], { stdio: ['ignore', 'ignore', 'ignore', f.fd], signal }),
      'exit',
    )
    if (status !== 0) throw new Error(`flock exited with status ${status}`)
    return true
  } catch (cause) {
    signal.throwIfAborted()
    if (errno(cause) === 'ENOENT' || errno(cause) === 'ERR_ACCESS_DENIED') return false
    const hint = "Put the identity's directory on a file system that has locks, or mount it read-only"
    throw new SealMQError('config', `${path} cannot be locked`, { cause, hint })
  }
}
