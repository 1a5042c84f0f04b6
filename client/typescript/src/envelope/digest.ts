// What the inbox tag of a body in pieces is computed from.
import { createHash, type Hash } from 'node:crypto'
import { BODY_MAX } from './content.js'

/** Takes in a body of any length. It keeps one of up to `BODY_MAX` bytes, and hashes a longer one. */
export class BodyDigest {
  #parts: Buffer[] = []
  #length = 0
  #hash?: Hash

  add(part: Buffer): void {
    this.#length += part.length
    if (this.#length <= BODY_MAX) {
      this.#parts.push(Buffer.from(part)) // A source may use its buffer again.
      return
    }
    this.#hash ??= createHash('sha256')
    for (const next of [...this.#parts.splice(0), part]) this.#hash.update(next)
  }

  /** Returns the body, or else its SHA-256. */
  read(): { bytes: Buffer; isHash: boolean } {
    const hash = this.#hash
    return { bytes: hash ? hash.copy().digest() : Buffer.concat(this.#parts), isHash: hash !== undefined }
  }
}
