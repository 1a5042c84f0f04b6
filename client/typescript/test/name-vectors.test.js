// The decisions about senders and owners, by the vectors that client/internal/names/decisions_test.go describes.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { Directory, isBeforeMove, Lapsed, Unsigned } from '../dist/client/org/directory.js'
import { UnsavedPins } from '../dist/client/pins/carried.js'
import { Claim } from '../dist/client/pins/names.js'
import { judgeSender } from '../dist/client/pins/senders.js'
import { MARK, newPin, Pinned } from '../dist/client/pins/state.js'
import { DAY } from '../dist/internal/time.js'
import { encodeStatement, keyOf } from './statements.js'

const now = Date.now()

function encodeText(text, signer) {
  const [what, ...days] = text.split(' ')
  const [since, until, ended] = days.map((n) => now + n * DAY)
  const field = what.length === 1 ? 'key' : 'resource'
  return encodeStatement({ subject: 'shop', [field]: what, since, until, ended, signer })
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
    return until === Infinity ? trust : `${trust} until ${Math.round(((until - now) / DAY) * 10) / 10}`
  } catch (e) {
    if (isBeforeMove(e)) return 'waits'
    return e.code === 'key_changed' ? 'refused' : e
  }
}

const describeRefusal = (e) => (e instanceof Lapsed ? 'lapsed' : e instanceof Unsigned ? 'unsigned' : e)

const vectors = JSON.parse(readFileSync(new URL('../../internal/names/testdata/decisions.json', import.meta.url)))
for (const [name, v] of Object.entries(vectors)) {
  test(name, async () => {
    const routes = { ask: async () => ({ statements: v.says.map((s) => encodeText(s, v.foreign ? 'F' : 'O')) }) }
    const membership = { signer: { key: keyOf('O') }, enforced: v.early ? 0 : now - 20 * DAY }
    const [self, pins] = [claimOf('billing', 'B'), new UnsavedPins(false)]
    const directory = new Directory(new AbortController().signal, routes, { membership }, [], self, pins)
    const claim = claimOf('shop', v.keys)
    assert.equal(describeSender(v, claim, await directory.collectEvidence(claim)), v.sender)
    assert.equal(await directory.checkOwner(claim, 'box').then(() => 'ok', describeRefusal), v.owner)
  })
}
