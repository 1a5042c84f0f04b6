import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createReadStream, readFileSync, writeFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { after, test } from 'node:test'
import { SignedReceipt } from 'sealmq'
import { BodyHash, Identity, isConsent } from 'sealmq/envelope'
import { Connection } from '../dist/client/conn/connection.js'
import { SealMQError } from '../dist/client/error.js'
import { SIGNED_ACK } from '../dist/client/receipts/signer.js'
import { Reader } from '../dist/internal/bytes.js'
import { DAY } from '../dist/internal/time.js'
import { clearHeader } from '../dist/wire/index.js'
import { Cluster, counts, next, range, scratch, source, until } from './cluster.js'

const cluster = await Cluster.start(1, 2)
after(() => cluster.end())
const [lab, clinic] = [await cluster.client('lab'), await cluster.client('clinic')]
const fingerprintOf = async (name) => (await cluster.json(`--as ${name} id show`))[0].fingerprint
const identityOf = (name) => Identity.parse(readFileSync(cluster.path(`c/id/${name}/identity.key`)))

let pairs = 0
/** Returns a new mailbox of the recipient, and the options that ask for a receipt in a new one of the lab. */
async function pair(settings = { receipts: 'signed' }, opens = ['receipts'], recipient = clinic) {
  const [box, receiptTo] = [`in.${++pairs}`, `receipts.${pairs}`]
  await recipient.ensureMailbox(box, { settings })
  await lab.ensureMailbox(receiptTo, { settings: { opens } })
  return [box, { receiptTo }]
}

async function nextReceipt({ receiptTo }) {
  const [receipt] = await lab.receiveReceipts(receiptTo, { wait: Infinity })
  await receipt.ack()
  return receipt
}

test('the vector of the Go client', async () => {
  const v = JSON.parse(readFileSync(source('envelope/testdata/receipt.json')))
  const proof = SignedReceipt.parse(v.file)
  assert.equal(`${proof}`, v.file)
  for (const fingerprint of v.fingerprints) proof.verifySigner(fingerprint.toUpperCase().replaceAll('-', ' '))
  await proof.verifyBody(v.body)
  await proof.verifyBody(Readable.from([v.body.slice(0, 3), Buffer.from(v.body.slice(3))]))
  const consents = (mailbox) =>
    isConsent(Buffer.from(v.consent, 'hex'), Buffer.from(proof.recipientKey, 'hex'), mailbox, id)
  const id = Buffer.from(v.mailbox_id, 'hex')
  assert.deepEqual([consents(proof.mailbox), consents('other')], [true, false])

  assert.throws(() => proof.verifySigner('a'.repeat(32)), { reason: 'wrong_signer' })
  for (const text of ['', 'abc', undefined]) assert.throws(() => proof.verifySigner(text), { reason: 'malformed' })
  for (const body of ['', `${v.body}.`, v.body.toUpperCase()])
    await assert.rejects(proof.verifyBody(body), { reason: 'wrong_body' })
  await assert.rejects(proof.withoutSalt().verifyBody(v.body), { reason: 'no_salt' })
  await assert.rejects(proof.withoutSalt().verifyBody(createReadStream(`${scratch()}/missing`)), { code: 'ENOENT' })
  for (const body of [5, {}, undefined]) await assert.rejects(proof.verifyBody(body), { reason: 'malformed' })

  const same = [v.file.replaceAll('\n', '\r\n  '), `\ufeff${v.file}`, Buffer.from(`\ufeff${v.file}`, 'utf16le')]
  for (const file of same) assert.equal(`${SignedReceipt.parse(file)}`, v.file)
  const wrong = ['', 7, `Paid.\n${v.file}`, `${v.file}Paid.`, v.file + v.file, v.file.slice(0, -9), 'x'.repeat(1 << 17)]
  for (const file of wrong) assert.throws(() => SignedReceipt.parse(file), { reason: 'malformed' })
  for (const { index } of v.file.matchAll(/\S/g)) {
    const changed = v.file.slice(0, index) + (v.file[index] === 'B' ? 'C' : 'B') + v.file.slice(index + 1)
    assert.throws(() => SignedReceipt.parse(changed), { name: 'EnvelopeError' }, `character ${index}`)
  }
})

test('a signed receipt attests the body as it was sent, and the command line verifies it', async () => {
  const [box, asking] = await pair({ receipts: 'signed', opens: ['compressed'] }, [])
  assert.deepEqual([await lab.signsReceipts(box), await lab.pins.list()], [true, []])
  const body = 'results '.repeat(100)
  const sent = await lab.send(box, body, { ...asking, compress: true })
  const message = await next(clinic, box)
  message.body.fill(0)
  await message.ack()

  const receipt = await nextReceipt(asking)
  assert.deepEqual([receipt.mailbox, receipt.id, receipt.outcome], [box, sent.id, 'acknowledged'])
  writeFileSync(cluster.path('proof'), JSON.parse(JSON.stringify(receipt)).proof)
  writeFileSync(cluster.path('body'), body)
  const verify = `receipt verify proof --fingerprint ${await fingerprintOf('clinic')} --document body`
  assert.match(await cluster.go(verify), /the document is exactly what was acknowledged/)
  assert.deepEqual([lab.troubles, clinic.troubles], [[], []])
})

test('a signed receipt has the TTL of its mailbox, if the nodes can store it for so long', async (t) => {
  const { request } = Connection.prototype
  let [older, body] = [false, undefined]
  t.mock.method(Connection.prototype, 'request', async function (name, fields) {
    if (name === 'ack_receipts') body = fields.items[0].body
    const reply = await request.call(this, name, fields)
    return name === 'receipt_resolve' && older ? { ...reply, ttl_millis: BigInt(14 * DAY) } : reply
  })
  for (const days of [200, 14]) {
    older = days === 14
    const [box, asking] = await pair()
    await cluster.go(`--as lab mailbox set ${asking.receiptTo} ttl=200d keys-last=ttl`)
    await lab.send(box, 'results', asking)
    await (await next(clinic, box)).ack()
    assert.ok((await nextReceipt(asking)).proof)
    const expires = clearHeader.read(new Reader(body)).not_after_minutes * 60_000
    assert.equal(Math.round((expires - Date.now()) / DAY), days)
  }
})

test('a receipt is sealed to extended keys after their record has expired', async (t) => {
  const late = await cluster.client('late')
  const [box, asking] = await pair(undefined, undefined, late)
  await cluster.go(`--as lab mailbox set ${asking.receiptTo} ttl=200d keys-last=ttl`)
  await lab.send(box, 'results', asking)
  const { request } = Connection.prototype
  const later = Date.now() + 40 * DAY
  let clock
  const requests = t.mock.method(Connection.prototype, 'request', async function (name, fields) {
    clock?.mock.restore()
    const reply = await request.call(this, name, fields)
    if (name === 'receipt_resolve') clock = t.mock.method(Date, 'now', () => later)
    return reply
  })
  await (await next(late, box)).ack()
  assert.ok(requests.mock.calls.some((call) => call.arguments[0] === 'ack_receipts'))
  await lab.deleteMailbox(asking.receiptTo)
})

test('workers sign many receipts, which a worker reads by a pattern', async () => {
  const [box, asking] = await pair()
  const sent = await Promise.all(range(200).map((i) => lab.send(box, `${i}`, i % 4 ? asking : {})))
  const [stop, proofs] = [new AbortController(), new Map()]
  const { signal } = stop
  const failed = []
  lab.once('receiptFailed', (e, receipt) => failed.push(e.message, receipt.outcome))
  const archive = ({ id, proof }) => {
    if (!failed.length) throw new Error('the archive is down')
    proofs.set(id, proof)
  }
  const working = [
    clinic.work(box, () => {}, { signal, credit: 200 }),
    lab.workReceipts(`*.${pairs}`, archive, { signal }),
  ]
  await until(() => proofs.size === 150)
  stop.abort()
  await Promise.all(working)
  for (const [i, { id }] of sent.entries()) if (i % 4) await proofs.get(id).verifyBody(`${i}`)
  assert.deepEqual(failed, ['the archive is down', 'acknowledged'])
  assert.deepEqual([await counts(clinic, box), await counts(lab, asking.receiptTo)], [{}, {}])
})

test("without the owner's consent, the cluster reports how each message ended", async () => {
  const [box, asking] = await pair({})
  assert.equal(await lab.signsReceipts(box), false)
  const ends = {
    acknowledged: async () => (await next(clinic, box)).ack(),
    dead: async () => (await next(clinic, box)).reject({ final: true }),
    removed: () => clinic.purgeMailbox(box, { states: ['ready'] }),
  }
  for (const [outcome, end] of Object.entries(ends)) {
    const { id } = await lab.send(box, 'x', asking)
    await end()
    const { at, ...receipt } = await nextReceipt(asking)
    assert.deepEqual(receipt, { mailbox: box, id, outcome, proof: undefined })
    assert.ok(at > Date.now() - DAY)
  }
})

test('a node cannot turn signing on, and an ack does not fail because of its receipt', async (t) => {
  const { request } = Connection.prototype
  const faults = {
    resolve: (reply) => ({ ...reply, options: reply.options.map((o) => (o.tag === 13 ? forged : o)) }),
    receipt_resolve: (reply) => ({ ...reply, record: foreign }),
    ack_receipts: () => Promise.reject(new SealMQError('bad_request', '')),
  }
  const forged = { tag: 13, value: Buffer.concat([Buffer.of(1), randomBytes(64)]) }
  let [broken, foreign] = []
  t.mock.method(Connection.prototype, 'request', async function (name, fields) {
    if (name === 'ack_receipts' && name === broken) return faults[name]()
    const reply = await request.call(this, name, fields)
    if (name === 'resolve' && fields.name.startsWith('in.')) foreign = reply.record
    return name === broken ? faults[name](reply) : reply
  })
  for (const name of Object.keys(faults)) {
    const [box, asking] = await pair()
    await lab.send(box, 'x', asking)
    broken = name
    const receiver = await cluster.client('clinic')
    await (await next(receiver, box)).ack()
    broken = undefined
    const { outcome, proof } = await nextReceipt(asking)
    assert.deepEqual([outcome, proof], ['acknowledged', undefined], name)
    assert.equal(receiver.troubles.length, Number(name === 'receipt_resolve'))
  }
})

test('a large message is signed only if it was read to its end', async () => {
  const [box, asking] = await pair({ receipts: 'signed', opens: ['large'] })
  const body = randomBytes(2_500_000)
  await lab.sendStream(box, body, asking)
  const whole = await next(clinic, box, { large: true })
  await buffer(whole.stream())
  await whole.ack()
  await (await nextReceipt(asking)).proof.verifyBody(body)

  await lab.sendStream(box, body, asking)
  const begun = await next(clinic, box, { large: true })
  for await (const _ of begun.stream()) break
  await begun.ack()
  assert.equal((await nextReceipt(asking)).proof, undefined)
  assert.match(clinic.troubles.pop().message, /without a signed receipt: its large body was not read to the end/)
})

test('a fan-out gets a receipt from each mailbox', async () => {
  const [[first, asking], [second]] = [await pair({ receipts: 'signed', opens: ['shared'] }), await pair()]
  const results = await lab.fanout([first, second], 'both', asking)
  for (const { mailbox, sent } of results) {
    await (await next(clinic, mailbox)).ack()
    const receipt = await nextReceipt(asking)
    assert.deepEqual([receipt.mailbox, receipt.id], [mailbox, sent.id])
    await receipt.proof.verifyBody('both')
  }
})

test('a message for which no receipt can arrive is refused, and takes no other message with it', async () => {
  const [box, asking] = await pair({ opens: ['large'] }, ['compressed'])
  const results = await Promise.allSettled([
    lab.send(box, 'x', asking),
    lab.send(box, 'x', { receiptTo: 'missing' }),
    lab.send(box, 'x', { receiptTo: box }),
    lab.send(box, 'x', { receiptTo: 'No Name' }),
    lab.sendStream(box, Buffer.alloc(2 << 20), asking),
    lab.send(box, 'stored'),
  ])
  const codes = ['receipt_undeliverable', 'receipt_mailbox', 'receipt_mailbox', 'bad_request', 'receipt_undeliverable']
  assert.deepEqual(
    results.map((r) => r.reason?.code),
    [...codes, undefined],
  )
  assert.match(results[0].reason.hint, /opens=compressed,receipts\. Or ask clinic to run: .* receipts=signed$/)
  assert.deepEqual(await counts(clinic, box), { ready: 1 })
  await cluster.go(`grant add lab manage ${box}`)
  await assert.rejects(lab.setMailbox(box, { receipts: 'signed' }), { code: 'permission_denied' })

  // The sender follows when the setting changes, and when another process creates the receipt mailbox again.
  await clinic.setMailbox(box, { receipts: 'signed' })
  await lab.send(box, 'x', asking)
  const other = await cluster.client('lab')
  await other.deleteMailbox(asking.receiptTo)
  await assert.rejects(lab.send(box, 'x', asking), { code: 'receipt_mailbox', hint: /^Create it/ })
  await other.ensureMailbox(asking.receiptTo)
  await lab.send(box, 'x', asking)
})

test('receivers of messages and of receipts each return the other kind', async () => {
  const [box, asking] = await pair()
  const reader = await cluster.client('lab')
  await lab.send(box, 'x', asking)
  await (await next(clinic, box)).ack()
  await until(async () => (await counts(lab, asking.receiptTo)).ready)
  await assert.rejects(reader.receive(asking.receiptTo), { code: 'config', hint: /receiveReceipts/ })
  await clinic.send(asking.receiptTo, 'no receipt')
  await assert.rejects(reader.receiveReceipts(asking.receiptTo), { code: 'config', detail: /only receipts/ })
  assert.deepEqual(await counts(lab, asking.receiptTo), { delayed: 2 })
})

test('forged receipts are refused', async () => {
  const [box, { receiptTo }] = await pair()
  const [eve, reader] = [await cluster.client('eve'), await cluster.client('lab')]
  const [id, senderKey] = ['0'.repeat(32), identityOf('lab').publicKey.toString('hex')]
  const facts = { cluster: id, mailboxId: id, messageId: id, mailbox: box, sender: 'lab', senderKey, at: new Date() }
  const signedBy = (name, other) => `${SignedReceipt.sign(identityOf(name), { ...facts, ...other }, new BodyHash())}`
  for (const [sender, file, code] of [
    [eve, signedBy('eve'), 'key_changed'],
    [eve, signedBy('eve', { mailbox: 'missing' }), 'key_changed'],
    [eve, signedBy('clinic'), 'bad_seal'],
    [clinic, signedBy('clinic', { senderKey: '1'.repeat(64) }), 'bad_seal'],
    [clinic, 'no receipt', 'bad_seal'],
  ]) {
    await sender.send(receiptTo, file, { contentType: SIGNED_ACK })
    await assert.rejects(reader.receiveReceipts(receiptTo), { code })
  }
  await clinic.send(receiptTo, signedBy('clinic'), { contentType: SIGNED_ACK })
  assert.equal((await nextReceipt({ receiptTo })).proof.recipient, 'clinic')
})

test('the consent and the receipts survive a rekey', async () => {
  const before = await cluster.client('ward')
  const [box, asking] = await pair(undefined, undefined, before)
  const receiptOf = async (receiver) => {
    await lab.send(box, 'x', asking)
    await (await next(receiver, box)).ack()
    return (await nextReceipt(asking)).proof
  }
  const [old, former] = [await receiptOf(before), await fingerprintOf('ward')]
  const formerKey = identityOf('ward')
  await before.close()
  await cluster.go('--as ward id rekey --yes')
  const current = await fingerprintOf('ward')

  const proof = await receiptOf(await cluster.client('ward'))
  for (const fingerprint of [former, current]) proof.verifySigner(fingerprint)
  assert.throws(() => old.verifySigner(current), { reason: 'wrong_signer' })
  SignedReceipt.parse(`${await lab.updateReceipt(old)}`).verifySigner(current)

  const signed = (identity, at) => SignedReceipt.sign(identity, { ...old, at }, new BodyHash())
  const late = await lab.updateReceipt(signed(formerKey, new Date(Date.now() + 2 * DAY)))
  assert.throws(() => late.verifySigner(current), { reason: 'key_replaced' })
  await assert.rejects(lab.updateReceipt(signed(new Identity('ward'), new Date())), { code: 'key_changed' })
  await assert.rejects(lab.updateReceipt(undefined), { code: 'bad_request' })
})

test('a tracker lists messages until a receipt confirms them', async () => {
  const [box, asking] = await pair({})
  const dir = `${scratch()}/tracker`
  const [tracker, strict] = [lab.receiptTracker(dir), lab.receiptTracker(dir, { requireProof: true })]
  const listed = async () => (await strict.unconfirmed()).map((u) => [u.key, u.outcome])
  for (const key of ['a', 'b', 'c']) {
    await tracker.expect(box, key)
    await lab.send(box, key, { ...asking, key })
  }
  await (await next(clinic, box)).ack()
  const word = await nextReceipt(asking)
  await strict.note(word)
  await (await next(clinic, box)).reject({ final: true })
  await tracker.note(await nextReceipt(asking))
  await tracker.note({ ...word, mailbox: 'other' })
  assert.deepEqual(await listed(), [
    ['a', 'acknowledged'],
    ['b', 'dead'],
    ['c', undefined],
  ])
  await tracker.note(word)
  const [dead] = await tracker.unconfirmed()
  await tracker.forget(dead)
  assert.deepEqual(await listed(), [['c', undefined]])

  for (const call of [() => tracker.expect(box), () => tracker.note(), () => tracker.forget('c')])
    await assert.rejects(call, { code: 'bad_request' })
  assert.throws(() => lab.receiptTracker(''), { code: 'bad_request' })
  writeFileSync(`${dir}/receipts-00`, 'damaged', { mode: 0o600 })
  await assert.rejects(tracker.unconfirmed(), { code: 'config', message: /receipts-00 .* damaged/ })
  await assert.rejects(lab.receiptTracker(`${dir}/receipts-00`).unconfirmed(), { code: 'config', retryable: false })
})
