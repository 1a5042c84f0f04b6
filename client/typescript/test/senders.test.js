// A message is judged by what was true when it was sent.
import assert from 'node:assert/strict'
import { renameSync } from 'node:fs'
import { after, test } from 'node:test'
import { Claim, judge } from '../dist/client/pins/names.js'
import { judgeSender } from '../dist/client/pins/senders.js'
import { MARK, newPin, Pinned } from '../dist/client/pins/state.js'
import { DAY } from '../dist/internal/time.js'
import { Cluster, take } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const ann = await cluster.client('ann')
const keyOf = async (name) => (await cluster.go(`--as ${name} id show --key`)).trim()

let hosts = 0
const emptyReplica = () => cluster.client(cluster.host('ann', `ann${++hosts}`))

async function replay(client, mailbox) {
  const seen = []
  for await (const { message: m } of client.replay(mailbox)) seen.push(m ? `${m.trust} ${m.signed}` : 'refused')
  return seen
}

/** The sender leaves a message in a new mailbox that has its name. */
async function leaveLetter(name) {
  await ann.ensureMailbox(`from.${name}`)
  const sender = await cluster.client(name)
  await sender.send(`from.${name}`, 'letter')
  return sender
}

test('the message of an expired name opens without pins, and pins nobody', async (t) => {
  await cluster.go('id new job --lifetime 1h')
  await leaveLetter('job')
  const replica = await emptyReplica()
  const { now } = Date
  t.mock.method(Date, 'now', () => now() + DAY / 12)
  assert.deepEqual(await replay(replica, 'from.job'), ['former false'])
  assert.deepEqual(await replica.pins.list(), [])
})

test('the messages and receipts of an erased name open without pins', async () => {
  const gone = await leaveLetter('gone')
  await gone.ensureMailbox('gone', { settings: { receipts: 'signed' } })
  await ann.ensureMailbox('receipts', { settings: { opens: ['receipts'] } })
  await ann.send('gone', 'contract', { receiptTo: 'receipts' })
  await take(gone, 'gone')
  await gone.close()
  await cluster.go('metadata erase gone --confirm gone')
  const replica = await emptyReplica()
  assert.deepEqual(await replay(replica, 'from.gone'), ['former false'])
  const [receipt] = await replica.receiveReceipts('receipts', { wait: Infinity })
  assert.equal(receipt.proof.recipient, 'gone')
})

test('after a block or an acceptance, the old key needs consent, in both languages', async () => {
  await leaveLetter('sam')
  const old = await keyOf('sam')
  await cluster.unfinished('id new sam --dir other --ca c/ca --yes')
  await cluster.go(`org sign sam ${(await cluster.go('id show sam --dir other --key')).trim()}`)
  renameSync(cluster.path('other/sam'), cluster.path('c/id/sam2'))
  await (await cluster.client('sam2')).send('from.sam', 'new')
  assert.deepEqual(await replay(ann, 'from.sam'), ['former false', 'new true'])
  const { fingerprint } = await ann.pins.block('sam')
  assert.deepEqual(await replay(ann, 'from.sam'), ['refused', 'refused'])
  await ann.pins.accept('sam', fingerprint)
  assert.deepEqual(await replay(ann, 'from.sam'), ['refused', 'pinned true'])
  await assert.rejects(cluster.go('--as ann replay from.sam'), new RegExp(`allow-earlier sam ${old}`))

  for (const before of [new Date(Date.now() + DAY), new Date(NaN), 5])
    await assert.rejects(ann.pins.allowEarlier('sam', old, { before }), { code: 'bad_request' })
  await ann.pins.allowEarlier('sam', old, { before: new Date(Date.now() - DAY) })
  assert.deepEqual(await replay(ann, 'from.sam'), ['refused', 'pinned true'])
  await ann.pins.allowEarlier('sam', old)
  assert.match(await cluster.go('--as ann replay from.sam'), /letter/)
  await cluster.go('--as ann trust block sam')
  await cluster.go(`--as ann trust allow-earlier sam ${old}`)
  assert.deepEqual(await replay(await cluster.client('ann'), 'from.sam'), ['former false', 'refused'])
})

test('a new key of the organisation signs the history anew', async () => {
  await cluster.go('org init --replace --yes')
  const replica = await emptyReplica()
  assert.deepEqual(await replay(replica, 'from.gone'), ['former false'])
  assert.deepEqual(await replay(replica, 'from.sam'), ['former false', 'new true'])
})

test('a node that hides a replacement gains nothing after the pin of the new key', () => {
  const [stolen, next] = [1, 2].map((n) => new Claim('bob', Buffer.alloc(32, n), 'bob'))
  const all = new Pinned()
  all.pins.set('bob', { ...newPin('bob', next.key, 'bob', 10 * DAY), marks: MARK.recorded })
  const unsigned = { error: stolen.refused('has expired', ''), pinCountsUntil: 0 }
  const evidence = { verdict: { past: { since: DAY, until: 300 * DAY } }, unsigned }
  assert.equal(judgeSender(all, [], stolen, evidence).until, 11 * DAY)
  all.knownOnly = true
  assert.throws(() => judgeSender(all, [], stolen, evidence), /has expired/)
})

/** A successor of a key, with the evidence that the organisation has replaced that key. */
function replacedSuccessor() {
  const [old, successor] = [1, 2].map((n) => new Claim('bob', Buffer.alloc(32, n), 'bob'))
  successor.former.push({ key: old.key, replaced: 2 * DAY })
  const verdict = { other: true, past: { since: DAY, until: 4 * DAY } }
  const unsigned = { error: successor.refused('is not signed', ''), pinCountsUntil: 0 }
  return { old, successor, evidence: { verdict, unsigned } }
}

test('the successor of a replaced key moves no pin', () => {
  const { old, successor, evidence } = replacedSuccessor()
  const [all, changes] = [new Pinned(), []]
  all.pins.set('bob', { ...newPin('bob', old.key, 'bob', 2 * DAY), accepted: 2 * DAY })
  const { trust, moved, until } = judgeSender(all, changes, successor, evidence)
  assert.deepEqual([trust, moved, until, changes], ['former', false, 4 * DAY, []])
})

test("another key with the client's own name needs proof of its replacement", () => {
  const { old, successor, evidence } = replacedSuccessor()
  const judge = (...ownKeys) => judgeSender(new Pinned(), [], successor, { ...evidence, ownKeys })
  const present = '03'.repeat(32)
  assert.equal(judge(present).until, 4 * DAY)
  assert.throws(() => judge(present, old.key), /has the name of this identity/)
  evidence.verdict.other = false
  assert.throws(() => judge(present), /has the name of this identity/)
})

test('a pin that the organisation moves keeps the predecessors of the new key', () => {
  const { old, successor } = replacedSuccessor()
  const [all, changes] = [new Pinned(), []]
  all.pins.set('bob', { ...newPin('bob', '03'.repeat(32), 'bob', 0), marks: MARK.recorded })
  judge(all, changes, successor, { signed: DAY })
  for (const change of changes) change(all)
  assert.deepEqual(judge(all, [], old), { trust: 'former', replaced: 2 * DAY })
})
