// Recognizes a secret in place of a path, which the error of a file operation would print. Go has the same rules in
// internal/credentials/misplaced.go.
import { existsSync } from 'node:fs'
import { isCredentials } from './credentials.js'

/** No name of a file is longer. */
const LEAST_ENCODED_FILE = 256
const LEAST_TOKEN = 20

/** The marks of PEM, of age's keys and files, of webhook secrets and of JSON web tokens, and the base64 of some. */
const MARKS: readonly RegExp[] = [
  /-----BEGIN |PRIVATE KEY-----|age-encryption\.org\/v1\s|whsec_[A-Za-z0-9+/]{32}|eyJ[\w-]{10,256}\.eyJ/,
  /AGE-(SECRET-KEY|PLUGIN)-[A-Z0-9-]{0,64}1[A-Z0-9]{20}/i,
  /IyBTZWFsTVEgY3JlZ|LS0tLS1CRUdJT|QUdFLVNFQ1JFVC1LRVkt|IyBjcmVhdGVkOi/,
]

/** A token in base32, in hexadecimal, or a UUID. */
const SINGLE_CASE_TOKEN = /^([A-Z2-7]{26,}=*|[0-9a-fA-F]{32,}|[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){6})$/

/** Whether a text has credentials, a key or another encoded file, and so is not meant as a path. */
export function isSecret(text: string): boolean {
  const encoded = trimToBase64(text.replace(/\s/g, ''))
  const isEncodedFile = encoded.length >= LEAST_ENCODED_FILE && mixesCases(encoded)
  return isEncodedFile || isCredentials(text) || MARKS.some((mark) => mark.test(text))
}

/** Whether a text is a secret, or is not the path of an existing file and ends like a random token. */
export const mayBeSecret = (text: string): boolean =>
  isSecret(text) || ((endsInToken(text.trim()) || text.includes('\n')) && !existsSync(text))

function endsInToken(text: string): boolean {
  const parts = trimToBase64(text).slice(-LEAST_ENCODED_FILE).split('/')
  const ends = parts.map((_, i) => parts.slice(i).join('/'))
  const isToken = (end: string): boolean => SINGLE_CASE_TOKEN.test(end) || mixesCases(end)
  return ends.some((end) => end.length >= LEAST_TOKEN && isToken(end))
}

/** Returns the longest end of a text that has only characters of base64, in either of its alphabets. */
const trimToBase64 = (text: string): string => text.split(/[^\w+/=-]/).at(-1) ?? ''

/** Whether capitals and small letters each make up a fifth of a text. In base64, each has two fifths. */
const mixesCases = (text: string): boolean =>
  [/[^A-Z]/g, /[^a-z]/g].every((others) => 5 * text.replace(others, '').length >= text.length)
