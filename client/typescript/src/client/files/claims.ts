// The lock for systems without the program flock. A process that wants it creates a file of its own in a directory, and
// has the lock if that file is the only one. It excludes only processes that lock in the same way.
import { randomUUID } from 'node:crypto'
import { readdir, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { SECOND } from '../../internal/time.js'
import { backoff, ignore, sleep } from '../wait.js'
import { errno, makeDir } from './disk.js'

/** A claim that has not been renewed for this long belongs to a process that has died. */
const ABANDONED_AFTER = 20 * SECOND

/** Runs `change` while no other process has a claim in `dir`. `signal` ends the wait for that. */
export async function withClaim<T>(dir: string, signal: AbortSignal, change: () => Promise<T>): Promise<T> {
  await makeDir(dir)
  for (let tries = 0; ; tries++) {
    signal.throwIfAborted()
    const own = randomUUID()
    const path = join(dir, own)
    await writeFile(path, '', { flag: 'wx', mode: 0o600 })
    const renewing = setInterval(() => utimes(path, new Date(), new Date()).catch(ignore), SECOND)
    try {
      if (await isAlone(dir, own)) return await change()
    } finally {
      clearInterval(renewing)
      await rm(path, { force: true })
    }
    await sleep(backoff(tries), signal)
  }
}

/** It removes abandoned claims. No name is used twice, so that cannot remove a new claim by mistake. */
async function isAlone(dir: string, own: string): Promise<boolean> {
  for (const name of await readdir(dir)) {
    if (name === own) continue
    const other = await stat(join(dir, name)).catch((e) => (errno(e) === 'ENOENT' ? undefined : Promise.reject(e)))
    if (other && Math.abs(Date.now() - other.mtimeMs) < ABANDONED_AFTER) return false
    await rm(join(dir, name), { force: true })
  }
  return true
}
