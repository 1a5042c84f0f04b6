// A client's files, and the rules for pins and keys, without a cluster.
import assert from 'node:assert/strict'
import fs, { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { EpochKey, Identity } from 'sealmq/envelope'
import { readContext } from '../dist/client/files/context.js'
import { readSecret } from '../dist/client/files/disk.js'
import { emptyKeyring, formatKeyring, merged, parseKeyring } from '../dist/client/keys/keyring.js'
import { Clocks, warnOfClocks } from '../dist/client/keys/clocks.js'
import { retiredEpochs, tidied } from '../dist/client/keys/destruction.js'
import { leastVersion, planKeys } from '../dist/client/keys/plan.js'
import { formatPins, formatSeen, readPins, readSeen } from '../dist/client/pins/format.js'
import { Claim, judge, meet } from '../dist/client/pins/names.js'
import { agrees, compare, newestOf } from '../dist/client/pins/newest.js'
import { judgeOwner } from '../dist/client/pins/owners.js'
import { newPin, Pinned } from '../dist/client/pins/state.js'
import { Pins } from '../dist/client/pins/store.js'
import { hex, pae, unhex, Writer } from '../dist/internal/bytes.js'
import { DAY } from '../dist/internal/time.js'
import { range, scratch, source } from './cluster.js'

const golden = (file) => readFileSync(source(`client/testdata/${file}`), 'utf8')
const damages = (b) => range(b.length).flatMap((i) => [b.subarray(0, i), Buffer.from(b.with(i, b[i] ^ 1))])

test('keyrings have the bytes that Go gives them', () => {
  const bytes = unhex(golden('keyring.hex'))
  const ring = parseKeyring(bytes)
  assert.deepEqual(
    ring.keys.map((k) => hex(k.key.format())),
    golden('epochkeys.hex').trim().split('\n'),
  )
  assert.deepEqual(formatKeyring(ring), bytes)
  for (const b of damages(bytes)) assert.throws(() => parseKeyring(b))
})

test('pins have the bytes that Go gives them', () => {
  let all = new Pinned()
  readPins(all, '', Buffer.from(golden('pins.toml')))
  assert.equal(formatPins(all), golden('pins.toml'))

  all = new Pinned()
  all.pins.set('billing', newPin('billing', '01'.repeat(32), '', Date.parse('2026-11-23T10:00Z')))
  all.setOwner('billing.in', 'billing')
  all.owners.get('billing.in').offered = 'shop'
  const seen = unhex(golden('pins.seen.hex'))
  readSeen(all, seen)
  assert.equal(hex(formatSeen(all)), hex(seen))
  for (const b of damages(seen)) assert.throws(() => readSeen(all, b), /damaged|version/)
})

test('a context as editors save it, and with mistakes', () => {
  const [path, text] = [join(scratch(), 'context.toml'), golden('context.toml')]
  const read = (changed) => {
    writeFileSync(path, changed)
    return readContext(path)
  }
  for (const same of ['\ufeff' + text, text.replaceAll('\n', ' # c\r\n\t'), text.replaceAll('"', "'").trim()])
    assert.deepEqual(read(same), read(text))
  const wide = Buffer.from('\ufeff' + text, 'utf16le')
  for (const same of [wide, Buffer.from(wide).swap16()]) assert.deepEqual(read(same), read(text))
  for (const [wrong, message] of [
    [wide.subarray(2), /context.toml: .* save the file as UTF-8/],
    [Buffer.from(text + '# b\xe4r', 'latin1'), /context.toml: .* save the file as UTF-8/],
    [text + '#\n'.repeat(1 << 19), /larger than/],
    ['\npassword = hunter2', (e) => /:2: this is not TOML/.test(e.message) && !inspect(e).includes('hunter')],
    [text.replace(/ca = .*/, 'ca = "C:\\Users"'), /write \/ or/],
    [text.replace('version = 1', 'version = 2'), /version 2/],
    ['colour = "red"\n' + text, /unknown key "colour"/],
    [text + '[nodes]', /redefine/],
    [text + 'n9 = "host"', /host:port/],
    [text.replace(/ca = .*/, 'ca = "C:\\new"'), /must be a path/],
    ['', /version is missing/],
  ])
    assert.throws(() => read(wrong), message)
})

/** The claim of the last of some keys, each of which has signed the next. */
function claim(seeds, name = 'bob', principal = name, dates = []) {
  const ids = seeds.map((seed) => new Identity(name, Buffer.alloc(32, seed)))
  const lineage = new Writer()
    .u8(1)
    .bytes8(name)
    .u8(ids.length - 1)
  ids.slice(1).forEach((to, i) => {
    const step = [ids[i].publicKey, to.publicKey, Buffer.alloc(4, dates[i] ?? 1)]
    const signed = pae('sealmq/successor/v1', name, ...step)
    lineage.put(Buffer.concat([...step, ids[i].sign(signed), to.sign(signed)]))
  })
  return new Claim(name, ids.at(-1).publicKey, principal, lineage.done())
}
const openPins = (dir) => new Pins(dir, false, new AbortController().signal)
const ask = (pins, rule, c) =>
  pins
    .decide((all, changes) => rule(all, changes, c))
    .then(
      (s) => s.trust,
      (e) => e.message,
    )

test('a key that a thief puts in front of a former key is not newer than that key', () => {
  const [forged, stolen] = claim([9, 1, 2], 'bob', 'bob', [2, 1]).former
  assert.equal(forged.replaced, stolen.replaced)
})

test('names, with a new process for each step', async () => {
  const dir = scratch()
  for (const [rule, c, want] of [
    [meet, claim([1], 'bob', 'eve'), /certificate of "eve"/],
    [judge, claim([9]), /^new/],
    [meet, claim([1]), /^new/],
    [judge, claim([1]), /^pinned/],
    [judge, claim([1], 'bob', ''), /^pinned/],
    [judge, claim([1, 2], 'bob', 'eve'), /certificate of "eve"/],
    [judge, claim([8, 9]), /has changed.*trust accept bob/],
    [judge, claim([1, 2, 3]), /^pinned/],
    [judge, claim([2]), /^former/],
    [meet, claim([1]), /uses a key that was replaced/],
    [judge, claim([1, 4]), /is blocked/],
    [judge, claim([3]), /is blocked/],
    [judge, claim([3, 5]), /is blocked/],
  ])
    assert.match(await ask(openPins(dir), rule, c), want)
})

test('an unsigned key that the organisation has skipped is a former key, and blocks nothing', () => {
  const all = new Pinned()
  all.pins.set('bob', { ...claim([3]).first(), former: [{ key: claim([1]).key, replaced: 60_000 }] })
  const changes = []
  assert.deepEqual(judge(all, changes, claim([1, 2]), { knownOnly: true }), { trust: 'former', replaced: 60_000 })
  assert.deepEqual(changes, [])
  assert.throws(() => judge(all, changes, claim([1, 2])), /is blocked/)
})

test('a skipped key ends with its nearest predecessor', () => {
  const all = new Pinned()
  const former = [1, 2].map((n) => ({ key: claim([n]).key, replaced: n * 60_000 }))
  all.pins.set('bob', { ...claim([4]).first(), former })
  assert.equal(judge(all, [], claim([1, 2, 3]), { knownOnly: true }).replaced, 120_000)
  assert.equal(judge(all, [], claim([1, 3]), { knownOnly: true }).replaced, 60_000)
})

test('owners of new mailboxes', () => {
  const all = new Pinned()
  all.setOwner('bob.in', 'bob')
  const [bob, eve] = [claim([1, 2]), claim([3], 'eve')]
  const judged = (mailbox, signer, more) => () => judgeOwner(all, [], { mailbox, signer, me: 'me', ...more })
  const asker = { name: 'bob', key: claim([1]).key }
  assert.throws(judged('bob.in', eve, { wanted: { name: 'eve' } }), /owner of the mailbox has changed/)
  assert.throws(judged('x', eve, { wanted: { name: 'bob' } }), /expected owner is "bob"/)
  assert.throws(judged('x', eve, { wanted: asker }), /reply-to mailbox of a request/)
  assert.ok(judged('x', bob, { wanted: asker })())
  assert.ok(judged('x', eve)())
})

test('appended pins survive the process, and a torn one hides none that follow', async () => {
  const dir = scratch()
  const pins = openPins(dir)
  for (const i of range(18)) await ask(pins, meet, claim([1], `s${i}`))
  assert.doesNotMatch(readFileSync(join(dir, 'pins.toml'), 'utf8'), /s17/)
  appendFileSync(join(dir, 'pins.seen'), Buffer.of(90, 1))
  await ask(pins, meet, claim([1], 'last'))
  assert.equal(await openPins(dir).decide((all) => all.pins.size), 19)
})

test('read-only pins hold for the process; a full disk pins nothing', async (t) => {
  let code = 'ENOSPC'
  const pins = openPins(scratch())
  t.mock.method(fs, 'renameSync', () => {
    throw Object.assign(new Error(code), { code })
  })
  syncBuiltinESMExports()
  t.after(() => {
    t.mock.restoreAll()
    syncBuiltinESMExports()
  })
  assert.match(await ask(pins, meet, claim([2])), /^config.*ENOSPC/)
  code = 'EROFS'
  assert.equal(await ask(pins, meet, claim([1])), 'new')
  assert.match(await ask(pins, meet, claim([2])), /has changed/)
})

const day = (n) => (20_000 + n) * DAY
/** The clocks on these days: the local one, the cluster's, and its confirmed time. */
const on = (...days) => new Clocks(...days.map(day))
const week = (number) => new EpochKey({ number, notBefore: day(7 * number - 7), notAfter: day(7 * number) })
const [k1, k2, k3, other3] = [1, 2, 3, 3].map(week)
const mailboxId = Buffer.alloc(16, 1)
const owner = { name: 'bob', key: Buffer.alloc(32, 1) }
const first = { owner, mailboxId, policy: 1, version: 1n, hash: Buffer.of(1), epochs: [k1, k2], notAfter: day(30) }
const second = { ...first, version: 2n, hash: Buffer.of(2), previous: first.hash, epochs: [k2, k3], notAfter: day(38) }
const ringOf = (...keys) => ({
  ...emptyKeyring(mailboxId, 'a'),
  keys: keys.map(([key, published, replaced = 0]) => ({ key, published, replaced })),
})

test('an older key record is used only after a restore, and while its key is still the present one', () => {
  const newest = { ...newestOf(second, ''), incarnation: 1n }
  assert.equal(compare(newest, hex(mailboxId), second, 1n), 'follows')
  assert.equal(compare(newest, hex(mailboxId), first, 1n).code, 'unreachable')
  assert.equal(compare(newest, hex(mailboxId), first, 2n), 'behind')
  assert.deepEqual([agrees(newest, first, day(9)), agrees(newest, first, day(15))], [true, false])
  assert.equal(leastVersion({ incarnation: 1n, version: 1n, lost: newest }, ringOf(), day(9)), 102n)
})

test('which keys are made', () => {
  const ring = ringOf([k1, 1n], [k2, 1n])
  assert.equal(planKeys(first, ring, on(6)).due, false)
  assert.deepEqual(planKeys(first, ring, on(8)).missing, [{ ...k3 }])
  assert.deepEqual(
    planKeys(first, ring, on(40)).missing.map((e) => [e.number, e.notBefore]),
    [
      [3, day(40)],
      [4, day(47)],
    ],
  )
  const resumed = planKeys(first, ringOf([k2, 1n], [k3, 0n]), on(8))
  assert.deepEqual(resumed, { epochs: [k2, k3], missing: [], due: true, date: day(8) })
  assert.equal(planKeys(second, ring, on(8.5)), undefined, 'another keyring has just made the record')
  for (const [a, b] of [
    [k3, other3],
    [other3, k3],
  ])
    assert.equal(merged(ringOf([a, 0n]), ringOf([b, 0n]), second).keys[0].key, k3)
})

const tidy = (ring, clocks, drained = [], ttl = 14 * DAY) => tidied(ring, { record: second, clocks, ttl, drained })

test('clocks that differ postpone a destruction, but only once', () => {
  const kept = (...looks) => looks.reduce((r, clocks) => tidy(r, clocks, [1]), ringOf([k1, 1n, day(8)])).keys.length
  assert.deepEqual([kept(on(10)), kept(on(10, 8)), kept(on(8, 99)), kept(on(10, 10, 8))], [0, 1, 1, 1])
  assert.deepEqual([kept(on(900, 8), on(929, 8)), kept(on(900, 8), on(931, 8))], [1, 0])
  assert.deepEqual([kept(on(900, 8), on(9)), kept(on(900, 8), on(9), on(11))], [1, 0])
  assert.equal(tidy(ringOf([k1, 1n]), on(8, 20)).keys[0].replaced, day(20))
})

test('a long TTL is remembered for as long as a key from its time is left', () => {
  const ring = { ...ringOf([k1, 1n, day(150)]), life: 200 * DAY, seen: day(0) }
  assert.equal(tidy(tidy(ring, on(230)), on(350)).keys.length, 1)
  assert.deepEqual(tidy(ring, on(367)), ringOf())
})

test('which keys are destroyed', () => {
  const ring = ringOf([k1, 1n, day(8)], [k2, 1n])
  const left = (r, at, drained = []) => tidy(r, on(at), drained).keys.map((k) => k.key.number)
  const retired = (at, incarnation = 1n) => retiredEpochs({ incarnation, version: 2n }, ring, day(at))
  assert.deepEqual([retired(9), retired(10), retired(10, 10n ** 18n)], [[], [1], []])
  assert.deepEqual([left(ring, 10, [1, 2]), left(ring, 38), left(ring, 39)], [[2], [1, 2], [2]])
  assert.deepEqual(
    left(tidy(ring, on(9), [], 100 * DAY), 39),
    [1, 2],
    'messages may have a longer life from before',
  )
})

test('the group may read a key on a read-only mount', { skip: !process.geteuid }, (t) => {
  const path = join(scratch(), 'my client.key')
  writeFileSync(path, 'key')
  fs.chmodSync(path, 0o640)
  assert.throws(() => readSecret(path), /chmod 600 '.*my client\.key'/)

  const access = t.mock.method(fs, 'accessSync', () => {
    throw Object.assign(new Error('read-only file system'), { code: 'EROFS' })
  })
  syncBuiltinESMExports()
  t.after(() => {
    access.mock.restore()
    syncBuiltinESMExports()
  })
  assert.equal(readSecret(path).toString(), 'key')
  fs.chmodSync(path, 0o644)
  assert.throws(() => readSecret(path), /defaultMode/)
})

test('a clock hold is not blamed on a clock', () => {
  const hints = []
  for (const clocks of [on(2, 2, 1), on(3, 2, 1), on(2, 2, 2)]) {
    warnOfClocks({ emit: (_, warning) => hints.push(warning.hint) }, clocks)
  }
  assert.equal(hints.length, 2)
  assert.match(hints[0], /clock hold/)
  assert.match(hints[1], /Correct the clock/)
})
