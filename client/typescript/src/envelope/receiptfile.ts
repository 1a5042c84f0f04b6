// The text of a receipt file: up to three blocks in PEM format, and nothing else that a reader could take for signed.
import { RECEIPT_FILE_MAX } from '../internal/limits.js'
import { decode, NOT_TEXT } from '../internal/text.js'
import { fail } from './parse.js'

export interface Blocks {
  /** The fields and their signature. It does not cover the other two blocks. */
  signed: Buffer
  /** The recipient's newest key, followed by its lineage. */
  keys?: Buffer
  salt?: Buffer
}

const TITLES = { signed: 'SEALMQ RECEIPT', keys: 'SEALMQ RECEIPT LINEAGE', salt: 'SEALMQ RECEIPT SALT' }
const KINDS = Object.keys(TITLES) as (keyof Blocks)[]

export const formatBlocks = (blocks: Blocks): string =>
  KINDS.map((kind) => {
    const lines = blocks[kind]?.toString('base64').replace(/.{1,64}/g, '$&\n')
    return lines ? `-----BEGIN ${TITLES[kind]}-----\n${lines}-----END ${TITLES[kind]}-----\n` : ''
  }).join('')

function textOf(file: string | Uint8Array): string {
  if (typeof file !== 'string' && !(file instanceof Uint8Array)) fail('malformed', 'a receipt must be text or bytes')
  if (file.length > RECEIPT_FILE_MAX) fail('malformed', 'the file is too large for a receipt')
  return decode(Buffer.from(file)) ?? fail('malformed', NOT_TEXT)
}

export function parseBlocks(file: string | Uint8Array): Blocks {
  const blocks: Partial<Blocks> = {}
  for (let text = textOf(file).replace(/\s/g, ''); text;) {
    const [block, title, encoded] =
      /^-----BEGIN([A-Z]+)-----([^-]*)-----END\1-----/.exec(text) ??
      fail('malformed', 'the file is truncated, or has other text outside the BEGIN and END lines')
    const kind = KINDS.find((kind) => TITLES[kind].replaceAll(' ', '') === title)
    if (!kind || blocks[kind]) fail('malformed', 'the file has a block that is unknown or repeated')
    blocks[kind] = Buffer.from(encoded, 'base64')
    if (blocks[kind].toString('base64') !== encoded) fail('malformed', `the block ${TITLES[kind]} is not valid base64`)
    text = text.slice(block.length)
  }
  const { signed = fail('malformed', `the file does not contain the line -----BEGIN ${TITLES.signed}-----`) } = blocks
  return { ...blocks, signed }
}
