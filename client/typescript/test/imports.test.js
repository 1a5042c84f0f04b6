import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'

test('the sources have no import cycle, not even among types', () => {
  const done = new Set()
  const visit = (url, path) => {
    assert.ok(!path.includes(url.pathname), [...path, url.pathname].join('\n imports '))
    if (done.has(url.pathname)) return
    for (const [, name] of readFileSync(url, 'utf8').matchAll(/ from '(\.[^']+)\.js'/g))
      visit(new URL(`${name}.ts`, url), [...path, url.pathname])
    done.add(url.pathname)
  }
  visit(new URL('../src/testing/index.ts', import.meta.url), [])
  assert.ok(done.size > 60)
})

test('only sealmq/opentelemetry and sealmq/postgres refer to OpenTelemetry, even for types', () => {
  const sources = new URL('../src/', import.meta.url)
  const refers = (name) => /opentelemetry\/[\w./-]+'/.test(readFileSync(new URL(name, sources), 'utf8'))
  const names = readdirSync(sources, { recursive: true }).filter((name) => name.endsWith('.ts'))
  assert.deepEqual(names.filter(refers).sort(), ['opentelemetry/index.ts', 'postgres/outbox.ts'])
})
