// The text in files as people save them, with the rules of the Go packages textfile and passphrase.

const UTF16: Record<string, string> = { fffe: 'utf-16le', feff: 'utf-16be' }

/** A file is UTF-8, unless a byte order mark says that it is UTF-16. Returns nothing if the bytes are not text. */
export function decode(bytes: Uint8Array): string | undefined {
  const encoding = UTF16[Buffer.from(bytes.subarray(0, 2)).toString('hex')]
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes)
    return text.includes('\0') ? undefined : text.replaceAll('\n\ufeff', '\n') // Joined files have further marks.
  } catch {
    return undefined
  }
}

export const NOT_TEXT = 'this is not UTF-8 text: save the file as UTF-8'

/** Returns the text of a file. `name` is what the error calls it. */
export function textOf(name: string, bytes: Uint8Array): string {
  const text = decode(bytes)
  if (text === undefined) throw new Error(`${name}: ${NOT_TEXT}`)
  return text
}

/**
 * Returns what to try as a passphrase: first its line of text, and then the exact bytes, under which releases up to
 * 0.7.0 have encrypted.
 */
export function passphraseForms(given: Buffer): Buffer[] {
  const line = decode(given)?.replace(/^\p{White_Space}+|\p{White_Space}+$/gu, '')
  const lines = line && !/[\r\n]/.test(line) ? [line.normalize('NFC'), line, line.normalize('NFD')] : []
  const trimmed = given.toString('latin1').replace(/^\xef\xbb\xbf|[\r\n]+$/g, '')
  const forms = [...lines.map((text) => Buffer.from(text)), Buffer.from(trimmed, 'latin1'), given]
  return forms.filter((form, i) => forms.findIndex((other) => other.equals(form)) === i)
}
