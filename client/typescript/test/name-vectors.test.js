// The decisions about senders and owners, by the vectors that client/internal/names/decisions_test.go describes.
import assert from 'node:assert/strict'
import { generateKeyPairSync, sign } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { Directory, Lapsed, Unsigned } from '../dist/client/org/directory.js'
import { Claim } from '../dist/client/pins/names.js'
import { judgeSender } from '../dist/client/pins/senders.js'
import { MARK, newPin, Pinned } from '../dist/client/pins/state.js'
import { pae, Writer } from '../dist/internal/bytes.js'
import { DAY } from '../dist/internal/time.js'

const now = Date.now()
const pairs = {}
const pairOf = (letter) => (pairs[letter] ??= generateKeyPairSync('ed25519'))
const keyOf = (letter) => pairOf(letter).publicKey.export({ type: 'spki', format: 'der' }).subarray(-32).toString('hex')

function encodeStatement(text, signer) {
  const [what, ...days] = text.split(' ')
  const [since, until, ended] = days.map((n) => BigInt(now + n * DAY))
  const w = new Writer().u8(1).u8(what.length === 1 ? 1 : 2)
  w.varint(since).varint(since).varint(until).bytes8('shop')
  if (what.length === 1) w.hex(keyOf(what))
  else w.bytes8(what)
  const body = Buffer.from(w.hex(keyOf(signer)).bytes8('').done())
  const signature = sign(null, pae('sealmq/org-statement/v1', body), pairOf(signer).privateKey)
  const past = ended ? [new Writer().u8(0x80).varint(ended).done()] : []
  return Buffer.concat([...past, body, signature])
}

function claimOf(name, [key, ...former]) {
  const claim = new Claim(name, Buffer.from(keyOf(key), 'hex'), '')
  claim.former.push(...former.reverse().map((letter) => ({ key: keyOf(letter), replaced: 0 })))
  return claim
}

function describeSender({ pin, blocked = false, knownOnly = false }, claim, evidence) {
  const all = Object.assign(new Pinned(), { knownOnly })
  if (pin) all.pins.set('shop', { ...newPin('shop', keyOf(pin)), blocked, marks: MARK.recorded | MARK.added })
  try {
    const { trust, until } = judgeSender(all, [], claim, evidence)
    return until === Infinity ? trust : `${trust} until ${(until - now) / DAY}`
  } catch (e) {
    return e.code === 'key_changed' ? 'refused' : e
  }
}

const describeRefusal = (e) => (e instanceof Lapsed ? 'lapsed' : e instanceof Unsigned ? 'unsigned' : e)

const vectors = JSON.parse(readFileSync(new URL('../../internal/names/testdata/decisions.json', import.meta.url)))
for (const [name, v] of Object.entries(vectors)) {
  test(name, async () => {
    const routes = { ask: async () => ({ statements: v.says.map((s) => encodeStatement(s, v.foreign ? 'F' : 'O')) }) }
    const membership = { signer: { key: keyOf('O') }, enforced: v.lenient ? 0 : now - 20 * DAY }
    const directory = new Directory(new AbortController().signal, routes, { membership }, [], claimOf('billing', 'B'))
    const claim = claimOf('shop', v.keys)
    assert.equal(describeSender(v, claim, await directory.collectEvidence(claim)), v.sender)
    assert.equal(await directory.checkOwner(claim, 'box').then(() => 'ok', describeRefusal), v.owner)
  })
}
