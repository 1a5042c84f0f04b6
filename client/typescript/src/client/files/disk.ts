// Files of an identity's directory, with the rules that Go programs have for them. They are small and seldom change, so
// they are read and written synchronously, which also keeps a lock within one turn of the event loop.
import { randomUUID } from 'node:crypto'
import {
  accessSync,
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
} from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { TEXT_FILE_MAX } from '../../internal/limits.js'
import { shellWord } from '../error.js'

export const errno = (e: unknown): string => (e as NodeJS.ErrnoException | undefined)?.code ?? ''

/** Whether an error means that this process may not write there, as where secrets are mounted. */
export const isReadOnly = (e: unknown): boolean => ['EACCES', 'EPERM', 'EROFS'].includes(errno(e))

/** A text that changes whenever the file does. It is empty if there is no file. */
export function stamp(path: string): string {
  const s = statSync(path, { bigint: true, throwIfNoEntry: false })
  return s ? `${s.ino} ${s.mtimeNs} ${s.size}` : ''
}

/** Node.js cannot ask for the flags of a mount, and `access` tells them only to those whom the mode allows to write. */
function mountedReadOnly(path: string): boolean {
  try {
    accessSync(path, constants.W_OK)
    return false
  } catch (e) {
    if (errno(e) === 'EROFS') return true
  }
  try {
    return isOnReadOnlyMount(realpathSync(path), readFileSync('/proc/self/mounts', 'utf8'))
  } catch {
    return false // Only Linux has that table.
  }
}

/** Looks a path up in a table of mounts. The innermost mount counts, and of equal ones the last. */
export function isOnReadOnlyMount(path: string, table: string): boolean {
  let found = { length: -1, readOnly: false }
  for (const [, escaped, options] of table.matchAll(/^\S* (\S+) \S+ (\S+)/gm)) {
    const point = escaped.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)))
    if (point.length >= found.length && (point === '/' || `${path}/`.startsWith(`${point}/`)))
      found = { length: point.length, readOnly: options.split(',').includes('ro') }
  }
  return found.readOnly
}

/**
 * Only its owner may use a secret. Its group may read a mounted one, too: a file on a read-only mount, or one of root
 * that this process reads through its group.
 */
export function isExposed(path: string, s: Stats): boolean {
  if (!process.geteuid || (s.mode & 0o077) === 0) return false
  const mounted = (s.uid === 0 && process.geteuid() !== 0) || mountedReadOnly(path)
  return !mounted || (s.mode & 0o027) !== 0
}

/** Says what to do about a path that is exposed. `mode` is the one that it should have. */
export const howToProtect = (path: string, mode: string): string =>
  mountedReadOnly(path)
    ? 'mount it so that only its owner and its group can read it (in Kubernetes: defaultMode: 0440; ' +
        'with Docker or Compose: chmod o-rwx on the host)'
    : `run: chmod ${mode} ${shellWord(path)}`

/** Reads a file that only its owner may use. */
export const readSecret = (path: string, limit?: number): Buffer => readBytes(path, limit, true)

/** Reads a regular file, unless it has more than `limit` bytes. */
export function readBytes(path: string, limit = TEXT_FILE_MAX, secret = false): Buffer {
  const fd = openSync(path, 'r')
  try {
    const s = fstatSync(fd)
    if (!s.isFile()) throw new Error(`${path} is not a regular file`)
    if (secret && isExposed(path, s)) throw new Error(`${path} can be read by others; ${howToProtect(path, '600')}`)
    if (s.size > limit) throw new Error(`${path} is larger than ${limit} bytes`)
    return readFileSync(fd)
  } finally {
    closeSync(fd)
  }
}

export function readIfThere(path: string, limit?: number): Buffer | undefined {
  try {
    return readSecret(path, limit)
  } catch (e) {
    if (errno(e) !== 'ENOENT') throw e
  }
}

export function withFile<T>(fd: number, use: (fd: number) => T): T {
  try {
    return use(fd)
  } finally {
    closeSync(fd)
  }
}

/** Root leaves a file to the owner of what is at `like`, or of its directory: else it would lock the service out. */
export function adopt(fd: number, like: string): void {
  if (process.geteuid?.() !== 0) return
  const { uid, gid } = statSync(like, { throwIfNoEntry: false }) ?? statSync(dirname(like))
  if (uid !== 0) fchownSync(fd, uid, gid)
}

export function syncDir(dir: string): void {
  if (process.platform !== 'win32') withFile(openSync(dir, 'r'), fsyncSync)
}

/** Creates a directory that only its owner can enter, unless it exists. */
export function makeDir(dir: string): void {
  if (stamp(dir)) return
  try {
    mkdirSync(dir, { mode: 0o700 })
  } catch (e) {
    if (!stamp(dir)) throw e
  }
  withFile(openSync(dir, 'r'), (fd) => adopt(fd, dirname(dir)))
  syncDir(dirname(dir))
}

/**
 * Replaces a file so that a crash leaves the old bytes or the new ones. Under a lock the unfinished file has a fixed
 * name, so that the next writer removes what a dead one has left.
 */
export function replace(
  path: string,
  bytes: Buffer | string,
  { locked = true, mode = 0o600 } = {},
): void {
  const unfinished = join(dirname(path), `.${basename(path)}.${locked ? 'new' : randomUUID()}`)
  rmSync(unfinished, { force: true })
  try {
    withFile(openSync(unfinished, 'wx', 0o600), (fd) => {
      adopt(fd, path)
      if (mode !== 0o600) fchmodSync(fd, mode)
      writeFileSync(fd, bytes)
      fsyncSync(fd)
    })
    renameSync(unfinished, path)
  } catch (e) {
    rmSync(unfinished, { force: true })
    throw e
  }
  syncDir(dirname(path))
}
