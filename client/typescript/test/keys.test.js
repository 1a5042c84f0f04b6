// The decisions about mailbox keys, by the Go client's vectors. vectors_test.go beside them describes their fields.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { EpochKey } from 'sealmq/envelope'
import { allowedBy, placeKeys } from '../dist/client/keys/choices.js'
import { Clocks } from '../dist/client/keys/clocks.js'
import { tidied } from '../dist/client/keys/destruction.js'
import { wantsYearByDefault } from '../dist/client/keys/extension.js'
import { NO_CHOICES } from '../dist/client/keys/note.js'
import { isDue, planKeys } from '../dist/client/keys/plan.js'
import { DAY, MINUTE } from '../dist/internal/time.js'
import { source } from './cluster.js'

const date = (days) => (20_000 + days) * DAY
const dayOf = (time) => time / DAY - 20_000

const keys = {}
function keyOf(n) {
  const number = Math.abs(n)
  keys[n] ??= new EpochKey({ number, notBefore: date(7 * number - 7), notAfter: date(7 * number) })
  return keys[n]
}

function buildRing({ noted = {}, life = 0 }, entries = []) {
  const choice = (value, unit = 1) => ({ value: (value ?? 0) * unit, at: value === undefined ? 0 : 1 })
  return {
    keys: entries.map(([n, v, day]) => ({ key: keyOf(n), published: BigInt(v), replaced: day && date(day) })),
    life: life * DAY,
    seen: date(0),
    choices: {
      ...NO_CHOICES,
      place: noted.place ?? 0,
      extension: choice(noted.keysLast),
      receipts: choice(noted.receipts),
      ttl: choice(noted.ttl, DAY / MINUTE),
      longestTtl: ((noted.longestTtl ?? 0) * DAY) / MINUTE,
    },
  }
}

const buildRecord = ({ version, signed, lasts, epochs }) => ({
  version: BigInt(version),
  policy: 1,
  epochs: epochs.map(keyOf),
  notAfter: date(signed + 30),
  extendedUntil: lasts && date(signed + lasts),
})

const buildKnown = (v) => ({
  record: v.record ? buildRecord(v.record) : undefined,
  clocks: v.clocks && new Clocks(...v.clocks.map(date)),
  ttl: (v.ttl ?? 14) * DAY,
  extends: v.extends,
  consent: v.consent && 'current',
})

const decisions = {
  rotation(_, { record, clocks }, ring) {
    const plan = planKeys(record, ring, clocks)
    if (!plan?.due) return plan ? 'not due' : 'waits'
    const all = [...plan.epochs.map((e) => `key ${e.number}`), ...plan.missing.map((e) => `new ${dayOf(e.notBefore)}`)]
    return `dated ${dayOf(plan.date)}: ${all.join(', ')}`
  },
  visit: (_, known) => String(isDue(known)),
  destruction({ drained = [] }, known, ring) {
    const left = tidied(ring, { ...known, drained }).keys
    return left.map((k) => k.key.number + (k.replaced ? ` since ${dayOf(k.replaced)}` : '')).join(', ')
  },
  signing(_, known, ring) {
    const { ttl, extension, keysLast, receipts } = allowedBy(ring.choices, known)
    return [ttl > 14 * DAY && `ttl ${ttl / DAY}`, extension && `keys-last ${keysLast.value}`, receipts && 'receipts']
      .filter(Boolean)
      .join(', ')
  },
  upload(v, known, ring) {
    const [follows, withheld] = placeKeys(known, ring, buildRing(v, v.clusterRing))
    return follows ? `above ${withheld}` : 'nothing'
  },
  defaultYear: (v) => String(wantsYearByDefault(v.settings.map(([setting, n]) => ({ setting, value: BigInt(n) })))),
}

const vectors = JSON.parse(readFileSync(source('client/internal/mailboxkeys/testdata/decisions.json')))
for (const [decision, cases] of Object.entries(vectors)) {
  test(`${decision} is decided as in Go`, () => {
    for (const [name, v] of Object.entries(cases))
      assert.equal(decisions[decision](v, buildKnown(v), buildRing(v, v.ring)), v.want, name)
  })
}
