// Files of an identity's directory, with the rules that Go programs have for them. They are small and seldom change, so
// they are read synchronously; whatever waits for the disk does not block.
import { randomUUID } from 'node:crypto'
import { accessSync, closeSync, constants, fstatSync, openSync, readFileSync, type Stats, statSync } from 'node:fs'
import { type FileHandle, mkdir, open, rename, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'

export const errno = (e: unknown): string => (e as NodeJS.ErrnoException | undefined)?.code ?? ''

/** Whether an error means that this process may not write there, as where secrets are mounted. */
export const isReadOnly = (e: unknown): boolean => ['EACCES', 'EPERM', 'EROFS'].includes(errno(e))

/** A text that changes whenever the file does. It is empty if there is no file. */
export function stamp(path: string): string {
  const s = statSync(path, { bigint: true, throwIfNoEntry: false })
  return s ? `${s.ino} ${s.mtimeNs} ${s.size}` : ''
}

/** Node.js cannot ask for the flags of a mount. This finds them out for root and for whom the mode allows to write. */
function mountedReadOnly(path: string): boolean {
  try {
    accessSync(path, constants.W_OK)
    return false
  } catch (e) {
    return errno(e) === 'EROFS'
  }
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
    ? 'mount it so that only its owner and its group can read it (in Kubernetes: defaultMode: 0440)'
    : `run: chmod ${mode} ${path}`

export function readSecret(path: string, limit = 1 << 20): Buffer {
  const fd = openSync(path, 'r')
  try {
    const s = fstatSync(fd)
    if (!s.isFile()) throw new Error(`${path} is not a regular file`)
    if (isExposed(path, s)) throw new Error(`${path} can be read by others; ${howToProtect(path, '600')}`)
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

export async function withFile<T>(file: Promise<FileHandle>, use: (f: FileHandle) => Promise<T>): Promise<T> {
  const f = await file
  try {
    return await use(f)
  } finally {
    await f.close()
  }
}

/** Root leaves a file to the owner of what is at `like`, or of its directory: else it would lock the service out. */
export async function adopt(f: FileHandle, like: string): Promise<void> {
  if (process.geteuid?.() !== 0) return
  const { uid, gid } = statSync(like, { throwIfNoEntry: false }) ?? statSync(dirname(like))
  if (uid !== 0) await f.chown(uid, gid)
}

export async function syncDir(dir: string): Promise<void> {
  if (process.platform !== 'win32') await withFile(open(dir, 'r'), (f) => f.sync())
}

/** Creates a directory that only its owner can enter, unless it exists. */
export async function makeDir(dir: string): Promise<void> {
  if (stamp(dir)) return
  await mkdir(dir, { mode: 0o700 }).catch((e) => stamp(dir) || Promise.reject(e))
  await withFile(open(dir, 'r'), (f) => adopt(f, dirname(dir)))
  await syncDir(dirname(dir))
}

/**
 * Replaces a file so that a crash leaves the old bytes or the new ones. Under a lock the unfinished file has a fixed
 * name, so that the next writer removes what a dead one has left.
 */
export async function replace(
  path: string,
  bytes: Buffer | string,
  { locked = true, mode = 0o600 } = {},
): Promise<void> {
  const unfinished = join(dirname(path), `.${basename(path)}.${locked ? 'new' : randomUUID()}`)
  await rm(unfinished, { force: true })
  try {
    await withFile(open(unfinished, 'wx', 0o600), async (f) => {
      await adopt(f, path)
      if (mode !== 0o600) await f.chmod(mode)
      await f.writeFile(bytes)
      await f.sync()
    })
    await rename(unfinished, path)
  } catch (e) {
    await rm(unfinished, { force: true })
    throw e
  }
  await syncDir(dirname(path))
}
