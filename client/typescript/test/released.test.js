import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { listTypes } from './released-types.js'

const modules = {}
for (const entry of ['client', 'envelope', 'opentelemetry', 'postgres', 'testing', 'wire'])
  modules[entry] = await import(`../dist/${entry}/index.js`)

/**
 * Checks that each line of a file is present. "make promises" adds what is new to the file, and takes nothing away.
 * @param {string} name
 * @param {string[]} lines
 */
function checkReleased(name, lines) {
  const file = new URL(`testdata/${name}`, import.meta.url)
  const present = new Set(lines)
  const promised = readFileSync(file, 'utf8').split(/\r?\n/).filter(Boolean)
  const missing = promised.filter((line) => !present.has(line))
  assert.deepEqual(missing, [])
  if (process.env.SEALMQ_RELEASE) writeFileSync(file, `${[...present].sort().join('\n')}\n`)
  else assert.ok(promised.length > 0)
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
