// The vectors of sealing, good and bad.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { constants, zstdCompressSync } from 'node:zlib'
import { Zstd } from '@hpcc-js/wasm-zstd'
import * as envelope from 'sealmq/envelope'
import { FORMER_FOR, signedTtl } from '../dist/client/mailbox.js'
import { admits, newestOf } from '../dist/client/pins/newest.js'
import { compress, decompress } from '../dist/envelope/compress.js'
import { formatHeaders, parseHeaders, readContent } from '../dist/envelope/content.js'
import { parseInside } from '../dist/envelope/parse.js'
import { signLife } from '../dist/envelope/record.js'
import { decapsulate, encapsulate, publicKeyOf } from '../dist/envelope/suite.js'
import { hex, unhex } from '../dist/internal/bytes.js'
import { range, source } from './cluster.js'

const { EpochKey, Identity, parseStatement, ReceiveSession, SendSession } = envelope
const read = (file) => readFileSync(source(`envelope/testdata/${file}`), 'utf8').trim()
const v = JSON.parse(read('v1.json'))
const keys = v.epoch_keys.map((k) => EpochKey.parse(unhex(k.private)))
const to = { mailboxId: unhex(v.mailbox_id), name: v.mailbox_name, ownerKey: unhex(v.owner.public) }
const [sender, owner] = [v.sender, v.owner].map((i) => Identity.parse(unhex(i.private)))
const parseRecord = (b) => envelope.parseRecord(b, to.name, v.now_ms)
const records = v.key_records.map((r) => parseRecord(unhex(r.bytes)))
const session = new ReceiveSession(unhex(v.session.init), to, keys)

test('X-Wing and HPKE', () => {
  for (const x of [v.hpke, JSON.parse(read('hpke.json')).vectors.find((x) => x.kem_id === 0x647a)]) {
    assert.equal(hex(publicKeyOf(unhex(x.skRm))), x.pkRm)
    const derive = decapsulate(unhex(x.skRm), unhex(x.enc), unhex(x.info), x.aead_id)
    for (const e of x.exports) assert.equal(hex(derive(unhex(e.exporter_context)).export()), e.exported_value)
  }
})

test('X-Wing agrees on a secret, and refuses invalid keys and ciphertexts', () => {
  const [seed, info] = [Buffer.alloc(32, 7), Buffer.from('info')]
  const key = publicKeyOf(seed)
  const [enc, derive] = encapsulate(key, info)
  assert.ok(decapsulate(seed, enc, info)(info).equals(derive(info)))
  const damage = (b) => [Buffer.from(b).fill(0, b.length - 32), b.subarray(1), Buffer.concat([b, b.subarray(-32)])]
  for (const bad of [...damage(key), Buffer.from(key).fill(0xff, 0, 2)])
    assert.throws(() => encapsulate(bad, info), { reason: 'malformed' })
  for (const bad of damage(enc)) assert.throws(() => decapsulate(seed, bad, info), { reason: 'bad_seal' })
})

test('identities and keyed ids', () => {
  for (const [identity, want] of [
    [sender, v.sender],
    [owner, v.owner],
  ]) {
    const { notBefore, notAfter } = parseStatement(unhex(want.statement))
    assert.equal(hex(identity.statement(notBefore, notAfter)), want.statement)
    assert.equal(envelope.fingerprint(identity.publicKey), want.fingerprint)
  }
  for (const k of v.keyed_ids)
    assert.deepEqual(sender.keyed(to.mailboxId, k.key, unhex(k.body)), { id: unhex(k.id), tag: unhex(k.tag) })
})

test('an identity under a passphrase', async () => {
  const identity = await Identity.open(unhex(read('identity_sealed.hex')), () =>
    Buffer.from('correct horse battery staple'),
  )
  assert.deepEqual(identity.publicKey, new Identity('billing', Buffer.alloc(32, 7)).publicKey)
})

test('former keys', () => {
  const [lineage, file] = read('former.hex').split('\n').map(unhex)
  const [old, next] = [1, 2].map((seed) => new Identity('billing', Buffer.alloc(32, seed)))
  next.readFormer(file)
  assert.deepEqual(next.lineage, lineage)
  const [{ key, replaced }] = envelope.parseLineage(lineage, 'billing', next.publicKey)
  assert.deepEqual(key, old.publicKey)
  const id = (identity, days) => identity.keyed(to.mailboxId, 'k', key, replaced + days * 86_400_000)
  assert.deepEqual(id(next, 7), id(old, 7))
  assert.notDeepEqual(id(next, 7.01), id(old, 7.01))
  for (const i of range(lineage.length)) {
    assert.throws(
      () => envelope.parseLineage(Buffer.from(lineage.with(i, lineage[i] ^ 1)), 'billing', next.publicKey),
      envelope.EnvelopeError,
    )
  }
})

test('epoch keys and key records', () => {
  v.epoch_keys.forEach((k, i) =>
    assert.deepEqual([keys[i].id, hex(keys[i].publicKey), hex(keys[i].format())], [k.key_id, k.public, k.private]),
  )
  v.key_records.forEach((want, i) => {
    assert.equal(hex(records[i].hash), want.hash)
    assert.equal(hex(envelope.signRecord(owner, records[i])), want.bytes)
    assert.equal(envelope.chooseEpoch(records[i], v.now_ms).number, want.choose)
    assert.ok(admits(newestOf(records[0], ''), records[i]))
  })
})

test('a session and its messages', () => {
  assert.deepEqual(
    [hex(session.id), session.epoch, session.sender.name],
    [v.session.id, v.session.epoch, v.sender.name],
  )
  for (const m of v.messages) {
    const c = session.open(unhex(m.header), unhex(m.sealed), m)
    assert.deepEqual(
      [c.body, c.correlation, c.traceContext].map((b) => b && hex(b)),
      [m.body, m.correlation, m.trace_context],
    )
    assert.deepEqual([c.contentType, c.replyTo, c.sent], [m.content_type, m.reply_to, m.sent_ms && BigInt(m.sent_ms)])
  }
  for (const [n, want] of v.padded_lengths) assert.equal(envelope.padded(n), want)
})

test('headers', () => {
  for (const { what, value, headers } of JSON.parse(read('headers.json'))) {
    if (headers) assert.deepEqual([parseHeaders(unhex(value)), hex(formatHeaders(headers))], [headers, value], what)
    else assert.throws(() => parseHeaders(unhex(value)), { name: /EnvelopeError|WireError/ }, what)
  }
})

test('compressed and large bodies', async () => {
  const vectors = JSON.parse(read('bodies.json'))
  const open = (inside) => parseInside(unhex(inside).subarray(1), readContent)
  assert.throws(() => open(vectors[0].inside), envelope.CompressionNotLoaded)
  await envelope.loadCompression()
  for (const { name, inside, body, large, bad } of vectors) {
    if (bad) assert.throws(() => open(inside), { reason: 'bad_seal' }, name)
    else assert.deepEqual(open(inside), { body: Buffer.from(body), ...(large && { largeBytes: large }) }, name)
  }
  // A body that compresses too well is padded, and one that does not compress is left alone.
  const zeros = Buffer.alloc(1 << 20)
  assert.deepEqual(decompress(compress(zeros), zeros.length), zeros)
  for (const body of ['', 'short', unhex(v.session.init)]) assert.equal(compress(Buffer.from(body)), undefined)
})

test('decompression stops soon after the declared size', async (t) => {
  await envelope.loadCompression()
  const { mock } = t.mock.method(Zstd.prototype, 'decompressChunk')
  for (const declares of [0, 1]) {
    const params = { [constants.ZSTD_c_contentSizeFlag]: declares }
    const packed = zstdCompressSync(Buffer.alloc(32 << 20), { params })
    mock.resetCalls()
    assert.throws(() => decompress(packed, 1000), { reason: 'bad_seal' })
    const produced = mock.calls.reduce((sum, call) => sum + call.result.length, 0)
    assert.ok(produced > 1000 && produced <= 1 << 20, `${produced} bytes were decompressed`)
  }
})

test('a compressed body consists of whole frames', async () => {
  await envelope.loadCompression()
  const frame = zstdCompressSync('abc')
  for (const rest of [frame.subarray(0, 5), Buffer.from('no frame')])
    assert.throws(() => decompress(Buffer.concat([frame, rest]), 3), { reason: 'bad_seal' })
  assert.equal(`${decompress(Buffer.concat([frame, frame]), 6)}`, 'abcabc')
})

test('the text of an error', () => {
  const { message_id, code, text, sealed } = JSON.parse(read('error.json'))
  const id = unhex(message_id)
  assert.equal(session.openError(id, code, unhex(sealed)), text)
  assert.throws(() => session.openError(id, code + 1, unhex(sealed)), { reason: 'bad_seal' })
  assert.equal(session.sealError(id, code, text).length, unhex(sealed).length)
  assert.equal(session.openError(id, 0, session.sealError(id, 0, `a${'ü'.repeat(300)}`)), `a${'ü'.repeat(254)}`)
})

test('a shared body', () => {
  const { header, own, shared, forged, body } = JSON.parse(read('shared.json'))
  const open = (b) => session.open(unhex(header), unhex(own), { signed: true, padded: true }, b && unhex(b))
  assert.equal(hex(open(shared).body), body)
  assert.throws(() => open(forged), { reason: 'bad_seal' })
  assert.throws(() => open(), { reason: 'unsupported' })
})

test('what has to be refused', () => {
  const readers = {
    identity: Identity.parse,
    epoch_key: EpochKey.parse,
    key_record: parseRecord,
    statement: (b) => envelope.checkWindow(parseStatement(b), v.now_ms),
    later_key_record(b) {
      if (!admits(newestOf(records.at(-1), ''), parseRecord(b))) throw { reason: 'rollback' }
    },
    session: (b) => new ReceiveSession(b, to, keys),
    message: (b, m) => session.open(unhex(m.header), b, m),
  }
  const reason = (m) => {
    try {
      readers[m.kind](unhex(m.bytes), m)
    } catch (e) {
      return e.reason ?? e
    }
  }
  assert.deepEqual(
    v.bad.map((m) => `${m.what}: ${reason(m)}`),
    v.bad.map((m) => `${m.what}: ${m.error}`),
  )
})

test('what is sealed opens, each with its own nonce', () => {
  for (const policy of [1, 3]) {
    const sending = new SendSession(sender, { ...records.at(-1), policy }, v.now_ms)
    const receiving = new ReceiveSession(sending.init, to, keys)
    const nonces = range(200).map((n) => {
      const content = { body: Buffer.alloc(n * 3, n), replyTo: 'a.b', headers: { n: `${n}` } }
      const sealed = sending.seal(to.mailboxId, content)
      assert.deepEqual(receiving.open(to.mailboxId, sealed, { padded: true, signed: policy === 3 }), content)
      return hex(sealed.subarray(0, 12))
    })
    assert.equal(new Set(nonces).size, 200)
  }
})

test('printing shows no secret', () => {
  const seed = Buffer.alloc(32, 0x77)
  assert.doesNotMatch(
    inspect([new Identity('a', seed), new EpochKey(keys[0], seed)], { showHidden: true, depth: 9 }),
    /77 77 77/,
  )
})

test('a TTL that any former key has signed counts for a day after that key was replaced', () => {
  const ttl = 90 * FORMER_FOR
  const signed = signLife(sender, to.mailboxId, ttl)
  const replaced = (ago) => {
    const former = [v.sender, v.owner].map((id) => ({ key: id.public, replaced: Date.now() - ago }))
    return signedTtl(signed, records[0], { signer: { former } })
  }
  assert.equal(replaced(FORMER_FOR / 2), ttl)
  assert.throws(() => replaced(FORMER_FOR), /signature/)
})
