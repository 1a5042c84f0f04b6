import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { listTypes } from './released-types.js'

const modules = {}
for (const entry of ['client', 'envelope', 'opentelemetry', 'postgres', 'testing', 'wire'])
  modules[entry] = await import(`../dist/${entry}/index.js`)

/** Returns the words in the code of the package's README, and of the manual apart from its internals. */
function namesInManual() {
  const docs = new URL('../../../docs/', import.meta.url)
  const pages = readdirSync(docs, { recursive: true }).filter((page) => /^(?!internals).*\.md$/.test(page))
  const texts = [...pages, '../README.md', '../client/typescript/README.md'].map((p) => readFileSync(new URL(p, docs)))
  return new Set(
    texts.flatMap(
      (text) =>
        `${text}`
          .match(/```.*?```|`[^`]+`/gs)
          ?.join()
          .match(/\w+/g) ?? [],
    ),
  )
}

/** Returns the lines whose export or member the manual shows. No guide uses `sealmq/wire`. */
function selectShown(lines) {
  const shown = namesInManual()
  return lines.filter((line) => {
    const [, entry, name, member] = line.match(/^(\w+): (?:(?:function|number|object|string) )?(\w+)(?:\.(\w+))?/)
    return entry !== 'wire' && shown.has(member ?? name)
  })
}

/**
 * Checks that each line of a file is present. "make promises" then adds the lines that the manual shows.
 * @param {string} name
 * @param {string[]} lines
 */
function checkReleased(name, lines) {
  const file = new URL(`testdata/${name}`, import.meta.url)
  const present = new Set(lines)
  const promised = readFileSync(file, 'utf8').split(/\r?\n/).filter(Boolean)
  const missing = promised.filter((line) => !present.has(line))
  assert.deepEqual(missing, [])
  if (process.env.SEALMQ_RELEASE) {
    const kept = new Set([...promised, ...selectShown([...present])])
    writeFileSync(file, `${[...kept].sort().join('\n')}\n`)
  } else assert.ok(promised.length > 0)
}

test('the package keeps its released exports and the methods of their classes', () => {
  const present = []
  for (const [entry, exports] of Object.entries(modules)) {
    for (const [name, value] of Object.entries(exports)) {
      present.push(`${entry}: ${typeof value} ${name}`)
      for (const member of Object.getOwnPropertyNames(value?.prototype ?? {}))
        if (member !== 'constructor') present.push(`${entry}: ${name}.${member}`)
    }
  }
  checkReleased('released.txt', present)
})

test('the package keeps its released types', () => checkReleased('released-types.txt', listTypes(modules)))
