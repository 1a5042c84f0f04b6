// The tables of the client's TOML files. No error quotes a value.
import { parse, TomlError } from 'smol-toml'
import { textOf } from '../../internal/text.js'

const isTable = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && !Array.isArray(value) && !(value instanceof Date)

/** Reading a key takes it out, so that `done` finds those that nobody knows. */
export class Table {
  readonly values: Map<string, unknown>

  /** `header` is the table's name as the file has it. The root table has none. */
  constructor(
    readonly file: string,
    readonly header: string,
    values: Record<string, unknown>,
  ) {
    this.values = new Map(Object.entries(values))
  }

  fail(what: string): never {
    throw new Error(`${this.file}: ${this.header && `[${this.header}]: `}${what}`)
  }

  #take(key: string): unknown {
    const value = this.values.get(key) ?? this.fail(`${key} is missing`)
    this.values.delete(key)
    return value
  }

  text(key: string, form = /^/, what = 'a string'): string {
    const value = this.#take(key)
    return typeof value === 'string' && form.test(value) ? value : this.fail(`${key} must be ${what}`)
  }

  /** A missing table is an empty one. */
  table(key: string): Table {
    const value = this.values.has(key) ? this.#take(key) : {}
    const header = this.header ? `${this.header}.${quote(key)}` : key
    return isTable(value) ? new Table(this.file, header, value) : this.fail(`${key} must be a table`)
  }

  /** Yields the tables in this one, with their names. */
  *tables(): Generator<[string, Table]> {
    for (const name of this.values.keys()) yield [name, this.table(name)]
  }

  version(known: number): void {
    const value = this.#take('version')
    if (typeof value !== 'number') this.fail('version must be a number without quotes')
    if (value !== known) this.fail(`version ${value} is not supported by this client`)
  }

  done(): void {
    for (const key of this.values.keys()) this.fail(`unknown key ${quote(key.slice(0, 80))}`)
  }
}

export const quote = (s: string): string =>
  `"${s.replace(/["\\]/g, '\\$&').replace(/\p{Cc}/gu, (c) => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'))}"`

/** Returns the root table. */
export function parseTOML(file: string, bytes: Buffer): Table {
  const text = textOf(file, bytes)
  try {
    return new Table(file, '', parse(text))
  } catch (e) {
    if (!(e instanceof TomlError)) throw e
    // The library's error goes on with lines of the file, which may be a secret that was passed by mistake.
    const reason = e.message.split('\n')[0].replace('Invalid TOML document', 'this is not TOML')
    const hint = text.split('\n', e.line).at(-1)?.includes('\\') ? ': in a path, write / or \\\\ for \\' : ''
    throw new Error(`${file}:${e.line}: ${reason}${hint}`)
  }
}
