// Every vector of the protocol, in both directions, and the tables that the Go client has too.
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import * as wire from 'sealmq/wire'
import { fromCode } from '../dist/client/error.js'
import { source } from './cluster.js'

const read = (path) => readFileSync(source(path), 'utf8')

function parseVector(entry) {
  const v = { hex: '', fields: {} }
  let section
  for (const line of entry.split('\n').filter((line) => line.trim() && line[0] !== '#')) {
    const [, key, value] = line.match(/^(\w+):\s*(.*)$/) ?? []
    if (value) v[key] = value
    else if (key) section = key
    else if (section === 'hex') v.hex += line.replace(/#.*|\s/g, '')
    else {
      const [path, text] = line.trim().split(/ = (.*)/s)
      v.fields[path] = text
    }
  }
  return { ...v, bytes: Buffer.from(v.hex, 'hex') }
}

/** A value as a vector's fields say it. */
function flat(value, path = '', out = {}) {
  if (Buffer.isBuffer(value)) out[path] = value.toString('hex') || 'empty'
  else if (Array.isArray(value) && !value.length && path) out[path] = '[]'
  else if (typeof value !== 'object') out[path] = typeof value === 'string' ? JSON.stringify(value) : String(value)
  else for (const [key, v] of Object.entries(value)) flat(v, path ? `${path}.${key}` : key, out)
  return out
}

const frames = (limit) => ({
  read(bytes) {
    const [reader, all] = [new wire.FrameReader(limit), []]
    for (const byte of bytes) {
      reader.push(Buffer.of(byte))
      for (let frame; (frame = reader.next());) all.push(frame)
    }
    reader.end()
    return all
  },
  write: (all) => Buffer.concat(all.map(wire.encodeFrame)),
})
const noName = () => assert.fail(new wire.WireError('name'))
const KINDS = {
  frames: frames(wire.FRAME_BEFORE_IDENTITY),
  frames_open: frames(wire.FRAME_MAX),
  clear_header: { read: (b) => wire.decode(wire.clearHeader, b), write: (v) => wire.encode(wire.clearHeader, v) },
  name: { read: (b) => (wire.isName(`${b}`) ? { slot: wire.slotOf(`${b}`) } : noName()) },
  pattern: { read: (b) => (wire.isPattern(`${b}`) ? {} : noName()) },
  handle: { read: (b) => wire.parseHandle(`${b}`), write: (h) => Buffer.from(wire.formatHandle(h)) },
  session_id: { read: (b) => ({ id: wire.sessionId(b.subarray(0, 16), b.subarray(16)) }) },
}
const kind = (type) =>
  KINDS[type] ?? {
    read: (b) => wire.decodeMessage(wire.MESSAGES[type]?.[0] ?? Number(type), b).fields,
    write: (v) => wire.encodeMessage(type, v),
  }

function outcome(type, bytes) {
  let value
  try {
    value = kind(type).read(bytes)
  } catch (e) {
    return e instanceof wire.WireError ? e.reason : assert.fail(e)
  }
  return { fields: flat(value), hex: (kind(type).write?.(value) ?? bytes).toString('hex') }
}

const vectors = readdirSync(source('wire/testdata/vectors'))
  .filter((file) => file.endsWith('.txt'))
  .flatMap((file) => read(`wire/testdata/vectors/${file}`).split(/\n\s*\n/))
  .map(parseVector)
  .filter((v) => v.type)

test(`all ${vectors.length} vectors`, async (t) => {
  assert.ok(vectors.length > 400)
  for (const { vector, type, bytes, expect, fields, hex } of vectors) {
    const check = () => assert.deepEqual(outcome(type, bytes), expect === 'ok' ? { fields, hex } : expect)
    try {
      check()
    } catch {
      await t.test(vector, check)
    }
  }
})

test('changed bytes are refused, or written back as they are', () => {
  for (const { vector, type, bytes } of vectors.filter((v) => v.expect === 'ok' && v.bytes.length < 300)) {
    for (let i = 0; i < bytes.length; i++) {
      const changed = Buffer.from(bytes)
      changed[i] ^= [0x80, 0x01, 0x7f][i % 3]
      const got = outcome(type, changed)
      if (got.hex) assert.equal(got.hex, changed.toString('hex'), vector)
    }
  }
})

test('numbers above 2^53 keep every digit, and none is taken as a double', () => {
  const again = (name, fields) => kind(name).read(kind(name).write(fields))
  const sample = (type, has = '') =>
    kind(type).read(vectors.find((v) => v.type === type && v.expect === 'ok' && has in v.fields).bytes)
  for (const seq of [2n ** 53n + 1n, 2n ** 63n + 1n, 2n ** 64n - 3n]) {
    const seqs = wire.rangesOf([seq - 1n, seq, seq + 2n])
    assert.deepEqual(again('ack', { ...sample('ack', 'lease'), seqs }).seqs, [
      { first: seq - 1n, count: 2 },
      { first: seq + 2n, count: 1 },
    ])
    const d = sample('deliver', 'items.0.seq')
    assert.equal(again('deliver', { ...d, items: [{ ...d.items[0], seq }] }).items[0].seq, seq)
    assert.equal(again('send_reply', { runs: [{ count: 2, seq }] }).runs[0].seq, seq)
    assert.throws(() => again('dead_list', { name: 'a', after: Number(seq), limit: 1 }), { reason: 'range' })
  }
})

test('types and codes are those of docs/reference/protocol.md', () => {
  const rows = (pattern) => [...read('docs/reference/protocol.md').matchAll(pattern)].map((row) => row.slice(1))
  const types = rows(/^\| (\d+) \| `(\w+)` \| (?:client|node|both) \|/gm)
  assert.deepEqual(
    Object.fromEntries(Object.entries(wire.MESSAGES).map(([name, [type]]) => [type, name])),
    Object.fromEntries(types),
  )
  const codes = wire.CODES.map(([name, outcome, again], i) => [`${i}`, name, outcome, again ? 'yes' : 'no'])
  assert.deepEqual(codes, rows(/^\| (\d+) \| `(\w+)` \| (definite|unknown) \| (yes|no) \|/gm))
  assert.throws(() => assert.fail(fromCode(999)), { code: 'code_999', outcome: 'unknown', retryable: false })
})
