// nodes.toml, which lists the nodes that the cluster last named. With it, a client finds its cluster after a restart
// even if all nodes of its context have been replaced. Go programs read and write the same file.
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { ignore, Turn } from '../wait.js'
import { ADDRESS, ANY_NODE, type Context } from './context.js'
import { readBytes, replace } from './disk.js'
import { parseTOML, quote } from './toml.js'

/** Addresses by node name. */
export type Addresses = ReadonlyMap<string, string>

const hasAll = (known: Addresses, nodes: Addresses): boolean =>
  [...nodes].every(([name, address]) => known.get(name) === address)

export class SavedNodes {
  /** The content of the file. It is empty if the file is missing, is invalid or belongs to another cluster. */
  nodes: Addresses

  readonly #path: string
  readonly #context: Context
  readonly #writing = new Turn()

  /** `dir` is the directory of the identity. Without one, nothing is saved. */
  constructor(dir: string | undefined, context: Context) {
    this.#path = dir ? join(dir, 'nodes.toml') : ''
    this.#context = context
    try {
      this.nodes = this.#read()
    } catch {
      this.nodes = new Map()
    }
  }

  #read(): Addresses {
    const nodes = new Map<string, string>()
    if (!statSync(this.#path).isFile()) return nodes // Opening a pipe would wait for its writer.
    const root = parseTOML(this.#path, readBytes(this.#path))
    const table = root.table('nodes')
    root.version(1)
    if (root.text('cluster') !== this.#context.cluster) return nodes
    for (const name of table.values.keys()) {
      const address = table.text(name)
      if (name !== ANY_NODE && ADDRESS.test(address)) nodes.set(name, address)
    }
    return nodes
  }

  /** Writes the file in the background, unless it adds nothing to the context. A read-only directory is no error. */
  save(nodes: Addresses): void {
    const unchanged = this.nodes.size === nodes.size && hasAll(this.nodes, nodes)
    if (!this.#path || unchanged || (!this.nodes.size && hasAll(this.#context.nodes, nodes))) return
    this.nodes = nodes
    const text = [
      '# The nodes that the cluster last named. The client rewrites this file, and you can delete it.',
      'version = 1',
      `cluster = ${quote(this.#context.cluster)}`,
      '',
      '[nodes]',
      ...[...nodes].sort(([a], [b]) => (a < b ? -1 : 1)).map(([name, at]) => `${quote(name)} = ${quote(at)}`),
      '',
    ].join('\n')
    this.#writing.take(() => replace(this.#path, text, { locked: false })).catch(ignore)
  }

  /** Resolves when no write is in progress. */
  sync(): Promise<void> {
    return this.#writing.take(ignore)
  }
}
