// The files of passphrases, and the keys that `sealmq id passphrase --new` of release 0.7.0 has written with them.
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { readIdentity } from '../dist/client/files/context.js'
import { unhex } from '../dist/internal/bytes.js'
import { scratch, source } from './cluster.js'

const released = JSON.parse(readFileSync(source('client/testdata/passphrases-0.7.0.json')))
const savedAs = (saved) => released.find((p) => p.saved === saved)

function open({ key }, { file }) {
  const dir = scratch()
  process.env.SEALMQ_PASSPHRASE_FILE = join(dir, 'passphrase')
  writeFileSync(join(dir, 'passphrase'), unhex(file), { mode: 0o600 })
  writeFileSync(join(dir, 'identity.key'), unhex(key), { mode: 0o600 })
  return readIdentity(dir)
}

test('the key of a release opens with its passphrase file', async () => {
  for (const p of released) await assert.doesNotReject(open(p, p), p.saved)
})

test('a passphrase file opens a key however it is saved', async () => {
  for (const saved of ['UTF-16LE', 'UTF-16BE', 'trailing space', 'decomposed accents', 'leading blank line'])
    await assert.doesNotReject(open(savedAs('clean'), savedAs(saved)), saved)
  await assert.rejects(open(savedAs('clean'), savedAs('Windows-1252')), /not UTF-8/)
})
