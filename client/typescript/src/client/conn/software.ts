// What the client says about itself to the nodes, which show it in `sealmq connection ls`.
import { hostname } from 'node:os'
import { SealMQError } from '../error.js'

/** A bundled program cannot read package.json, so "make generate" copies the version from internal/release. */
const VERSION = '0.8.0'

/** Nodes keep 128 bytes. That many characters always fit into a hello. */
const LABEL_MAX = 128

export interface Software {
  client: string
  instance: string
}

const cleanLabel = (text: string) =>
  text
    .slice(0, LABEL_MAX)
    .replace(/[\p{C}\p{Zl}\p{Zp}]/gu, '?')
    .trim()

/** A sandbox can forbid the look-up. */
function readHostName(): string {
  try {
    return hostname()
  } catch {
    return ''
  }
}

export function describeSoftware({ name = '', instance = '' }: { name?: string; instance?: string }): Software {
  if (typeof name !== 'string' || typeof instance !== 'string')
    throw new SealMQError('bad_request', 'the options name and instance must be strings')
  return {
    client: cleanLabel(`sealmq-js/v${VERSION} ${name}`),
    instance: cleanLabel(instance || process.env.SEALMQ_INSTANCE || readHostName()),
  }
}
