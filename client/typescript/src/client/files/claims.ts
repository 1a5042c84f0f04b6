// The lock for systems without the program flock. A process that wants it creates a file of its own in a directory, and
// has the lock if that file is the only one. It excludes only processes that lock in the same way.
import { randomUUID } from 'node:crypto'
import { readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SECOND } from '../../internal/time.js'
import { makeDir } from './disk.js'

/** A claim that is this old belongs to a process that has died. */
const ABANDONED_AFTER = 20 * SECOND

/** Runs `use` with a claim in `dir`, and tells it whether that claim is the only one. */
export function withClaim<T>(dir: string, use: (alone: boolean) => T): T {
  makeDir(dir)
  const own = randomUUID()
  writeFileSync(join(dir, own), '', { flag: 'wx', mode: 0o600 })
  try {
    return use(isAlone(dir, own))
  } finally {
    rmSync(join(dir, own), { force: true })
  }
}

/** It removes abandoned claims. No name is used twice, so that cannot remove a new claim by mistake. */
function isAlone(dir: string, own: string): boolean {
  for (const name of readdirSync(dir)) {
    if (name === own) continue
    const other = statSync(join(dir, name), { throwIfNoEntry: false })
    if (other && Math.abs(Date.now() - other.mtimeMs) < ABANDONED_AFTER) return false
    rmSync(join(dir, name), { force: true })
  }
  return true
}
