// Signed names, topics and key extensions. The tests share a cluster.
import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { PublishError } from 'sealmq'
import { Connection } from '../dist/client/conn/connection.js'
import { Credentials } from '../dist/client/conn/credentials.js'
import { pemFile } from '../dist/client/conn/pem.js'
import { renewKeys } from '../dist/client/keys/renewal.js'
import { Mailbox } from '../dist/client/mailbox.js'
import { verdictOf } from '../dist/client/org/statement.js'
import { Claim, judge } from '../dist/client/pins/names.js'
import { MARK, newPin, Pinned } from '../dist/client/pins/state.js'
import { DAY } from '../dist/internal/time.js'
import { Cluster, counts, edit, next, take } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const file = (name) => cluster.path(`c/id/${name}`)
const keyOf = async (name) => (await cluster.go(`--as ${name} id show --key`)).trim()
const mailboxes = (results) => results.map((r) => r.mailbox)

/** Runs a task while the organisation's key is not on this host, so that nothing is signed. */
async function withoutKey(task) {
  renameSync(cluster.path('c/ca/org.key'), cluster.path('org.key'))
  try {
    return await task()
  } finally {
    renameSync(cluster.path('org.key'), cluster.path('c/ca/org.key'))
  }
}

async function service(name, mailbox = name, options = {}) {
  const client = await cluster.client(name)
  await client.ensureMailbox(mailbox, options)
  return client
}

/** Lets a test change the replies to one kind of request, as a faulty node would. */
function changeReplies(t, name, change) {
  const { request } = Connection.prototype
  return t.mock.method(Connection.prototype, 'request', function (asked, ...rest) {
    const reply = request.call(this, asked, ...rest)
    return asked === name ? reply.then((fields) => ({ ...fields, ...change(fields) })) : reply
  }).mock
}

// The grant of the cluster has signed a title for every name and mailbox.
await cluster.go('org withdraw * >')
await withoutKey(async () => {
  for (const name of ['stray', 'known']) await cluster.unfinished(`id new ${name}`)
})
const [ann, bob, cat] = [await cluster.client('ann'), await service('bob'), await service('cat', 'news.cat')]
const [stray, known] = [await service('stray', 'news.stray'), await cluster.client('known')]
await bob.ensureMailbox('news.bob')
await cluster.go('org init --ca foreign')
// Their clients send, as older ones do, because another organisation has signed them.
for (const name of ['stray', 'known']) await cluster.go(`org sign ${name} ${await keyOf(name)} --ca foreign`)
for (const words of ['bob bob', 'bob news.bob', 'stray news.stray']) await cluster.go(`org title ${words}`)

test('a sender whose name was never signed fails at the send, except to its own mailbox', async () => {
  await withoutKey(() => cluster.unfinished('id new alone'))
  const alone = await service('alone')
  const hint = new RegExp(`sealmq org sign alone ${await keyOf('alone')}$`)
  await assert.rejects(alone.send('bob', 'x'), { code: 'key_changed', hint })
  await assert.rejects(alone.publish('bob', 'x'), PublishError)
  await alone.send('alone', 'x')
  await cluster.go(`org sign alone ${await keyOf('alone')}`)
  await alone.send('bob', 'x')
  const m = await next(bob, 'bob')
  assert.deepEqual([m.trust, m.signed], ['new', true])
  await m.ack()
})

test('a topic reaches the owners that are signed and have a title, and fails for named ones without', async () => {
  await ann.ensureMailbox('news.ann')
  const first = await ann.publish('news.*', 'first')
  assert.deepEqual(mailboxes(first.recipients), ['news.ann', 'news.bob'])
  assert.deepEqual(mailboxes(first.skipped), ['news.cat', 'news.stray'])
  assert.match(first.skipped[0].error.message, /^key_changed: "cat" has no signed title.*org title cat news\.cat$/)
  assert.match(first.skipped[1].error.message, /"stray" with the key .* is not signed.*org sign stray KEY$/)
  assert.deepEqual([await counts(cat, 'news.cat'), await counts(stray, 'news.stray')], [{}, {}])
  assert.doesNotMatch(readFileSync(file('ann/pins.toml'), 'utf8'), /stray|cat/)
  assert.equal((await cluster.json('--as bob recv news.bob'))[0].sender, 'ann')

  const e = await ann.publish('news.*', 'second', { allowOwners: ['cat'] }).catch((e) => e)
  assert.deepEqual([mailboxes(e.results.filter((r) => r.error)), mailboxes(e.skipped)], [['news.cat'], ['news.stray']])
  assert.deepEqual(await counts(cat, 'news.cat'), {})
})

test('the owner and the publisher are warned of a missing title, and requireAll makes it a failure', async () => {
  assert.match(ann.troubles.join(), /the subscriber news\.cat got no copy/)
  await cat.ensureMailbox('news.cat')
  assert.match(cat.troubles.join(), /senders refuse the mailbox news\.cat.*org title cat news\.cat/)
  assert.deepEqual((await service('bob', 'news.bob')).troubles, [])
  const e = await ann.publish('news.*', 'all', { requireAll: true }).catch((e) => e)
  assert.ok(e instanceof PublishError)
  assert.deepEqual([mailboxes(e.results.filter((r) => r.error)), e.skipped], [['news.cat', 'news.stray'], []])
  await assert.rejects(ann.publish('news.*', 'x', { requireAll: 'no' }), { code: 'bad_request' })
})

test('a subscriber with an expired title or another signed key fails the publish', async (t) => {
  await service('moved', 'lapse.moved')
  await cluster.go('org title moved lapse.moved')
  await cluster.go(`org sign moved ${await keyOf('cat')}`)
  const fails = (detail) => (e) => e instanceof PublishError && detail.test(e.results[0].error.detail)
  await assert.rejects(ann.publish('lapse.*', 'x'), fails(/is not the key that the organisation has signed/))
  await cluster.go(`org sign moved ${await keyOf('moved')}`)
  const [publisher, later] = [await cluster.client('ann'), Date.now() + 400 * DAY]
  t.mock.method(Date, 'now', () => later)
  await assert.rejects(publisher.publish('lapse.*', 'x'), fails(/a title for the mailbox that expired/))
})

test('a subscriber that has ended as planned is skipped', async (t) => {
  await cluster.go('id new guest --lifetime 5d')
  await cluster.go('grant add guest manage visit.guest')
  await cluster.go('--as guest mailbox create visit.guest')
  const [publisher, now] = [await cluster.client('ann'), Date.now()]
  const clock = t.mock.method(Date, 'now')
  for (const days of [7, 400]) {
    clock.mock.mockImplementation(() => now + days * DAY)
    await assert.rejects(publisher.publish('visit.*', 'x'), { detail: /^all 1 matching mailboxes were skipped/ })
  }
})

test('the errors of publish', async () => {
  await assert.rejects(ann.publish('none.>', 'x'), { code: 'not_found', hint: /grant add ann send 'none\.>'/ })
  await assert.rejects(ann.publish('*.cat', 'x'), { code: 'key_changed', detail: /^all 1 matching mailboxes were/ })
  for (const [topic, options] of [['a..b'], [7], ['news.*', { owner: 'bob' }], ['news.*', { allowOwners: 'cat' }]])
    await assert.rejects(ann.publish(topic, 'x', options), { code: 'bad_request' })
  await assert.rejects(ann.publish('news.*', 'x', { signal: AbortSignal.abort() }), { name: 'AbortError' })
  await ann.send('news.bob', 'one body', { key: 'k' })
  const e = await ann.publish('news.*', 'another', { key: 'k' }).catch((e) => e)
  assert.ok(e instanceof PublishError)
  assert.deepEqual([e.code, e.results.map((r) => !!r.sent), e.skipped.length], ['id_conflict', [true, false], 2])
})

test('a list of subscribers counts for nothing without the statements', async (t) => {
  const listing = changeReplies(t, 'mailbox_list', ({ items }) => ({
    items: [...items.map((item) => ({ ...item, owner: 'ann' })), { ...items[0], name: 'bob', owner: 'bob' }],
  }))
  const { recipients, skipped } = await ann.publish('news.*', 'x')
  assert.deepEqual([mailboxes(recipients), skipped.length], [['news.ann', 'news.bob'], 2])
  listing.restore()
  changeReplies(t, 'mailbox_list', ({ items }) => ({
    items: Array.from({ length: 1001 }, (_, i) => ({ ...items[0], name: `news.n${i}` })),
  }))
  await assert.rejects(ann.publish('news.*', 'x'), { code: 'too_large' })
})

test('another organisation is the only authority for its scope', async () => {
  await withoutKey(() => cluster.unfinished('grant add lab.a manage lab.>'))
  const lab = await service('lab.a', 'lab.a.in')
  await cluster.go('org title lab.a lab.>')
  await cluster.go('org init --ca partner')
  const key = (await cluster.go('org show --key --ca partner')).trim()
  const as = cluster.host('ann', 'ann-lab')
  await cluster.go(`--as ${as} trust org add ${key} --names lab.>`)
  const organisations = [{ names: 'lab.>', key }]
  const senders = [await cluster.client(as), await cluster.client('cat', { organisations })]
  const refused = (why) => Promise.all(senders.map((sender) => assert.rejects(sender.send('lab.a.in', 'x'), why)))
  await refused(/is not signed by the organisation/)
  await cluster.go(`org sign lab.a ${await keyOf('lab.a')} --ca partner`)
  await refused(/has no signed title/)
  await cluster.go('org title lab.a lab.> --ca partner')
  for (const sender of senders) await sender.send('lab.a.in', 'x')
  assert.deepEqual(await counts(lab, 'lab.a.in'), { ready: 2 })

  for (const wrong of [[{ names: 'lab.*', key }], [{ names: 'lab', key: 'ab' }], [...organisations, ...organisations]])
    await assert.rejects(cluster.client('cat', { organisations: wrong }), { code: 'config', message: /the scope/ })
  writeFileSync(file(`${as}/orgs.toml`), 'version = 1\n[names.lab]\nkey = "12"\n')
  await assert.rejects(cluster.client(as), /config.*orgs\.toml: \[names\."lab"\]: key must be 64/)
})

test('with keysLast, senders use keys that are older than 30 days, and the owner extends each record', async (t) => {
  const away = await cluster.client('away')
  const settings = { ttl: 100 * DAY, keysLast: 'ttl' }
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() - 40 * DAY })
  await cluster.go('org title away away.>')
  await away.ensureMailbox('away.long', { settings })
  await away.ensureMailbox('away.short', { settings: { ttl: settings.ttl, keysLast: '30d' } })
  for (const name of ['away.node', 'away.go']) await away.ensureMailbox(name)
  t.mock.timers.reset()
  assert.equal(away.troubles.shift().code, 'clock_skew')
  assert.equal((await away.showMailbox('away.long')).settings.keysLast, 'ttl')
  await assert.rejects(ann.send('away.short', 'x'), /no_key.*keys expired/)
  await ann.send('away.long', 'from Node.js')
  await cluster.go('--as ann send away.long go')

  const damage = changeReplies(t, 'resolve', ({ options }) => {
    options.find((o) => o.tag === 19).value[4] ^= 1 // the end of the extension
  })
  await assert.rejects(cat.send('away.long', 'x'), /no_key.*keys expired/)
  damage.restore()

  const resolves = t.mock.method(Mailbox.prototype, 'resolve').mock
  const days = async () => {
    const { record } = await resolves.calls[0].this.resolve()
    return Math.round(((record.extendedUntil ?? record.notAfter) - Date.now()) / DAY)
  }
  await away.setMailbox('away.long', { ttl: 120 * DAY })
  assert.equal(await days(), 80)
  const due = []
  const keeperOf = (name) => ({ renew: async () => due.push(name) })
  for await (const { error } of renewKeys(resolves.calls[0].this.core, 'away.*', t.signal, keeperOf))
    assert.ifError(error)
  assert.deepEqual(due, ['away.go', 'away.node', 'away.short'])
  assert.deepEqual(await take(away, 'away.long', 2), ['from Node.js', 'go'])
  assert.equal(await days(), 120)

  const tooShort = { code: 'bad_request', detail: /needs a TTL above 30 days/ }
  await assert.rejects(away.setMailbox('away.long', { ttl: 20 * DAY }), tooShort)
  await assert.rejects(away.ensureMailbox('away.new', { settings: { keysLast: 'ttl' } }), tooShort)
  assert.deepEqual(await away.ensureMailbox('away.new'), { created: true })
  await assert.rejects(ann.setMailbox('away.long', { keysLast: 'ttl' }), { code: 'permission_denied', hint: /owner/ })
  await away.setMailbox('away.long', { keysLast: '30d' })
  assert.equal(await days(), 30)
  await away.setMailbox('away.long', { ttl: 4 * DAY, keysLast: '1y' })
  await away.setMailbox('away.long', { ttl: 2 * DAY })
  assert.equal(await days(), 365)

  // Each client renews a year that this one has chosen.
  for (const name of ['away.node', 'away.go']) {
    await ann.send(name, 'late')
    if (name === 'away.node') assert.deepEqual(await take(away, name, 1), ['late'])
    else await cluster.go(`--as away recv ${name}`)
    const { record } = await resolves.calls.find((call) => call.this.name === name).this.resolve()
    assert.equal(Math.round((record.extendedUntil - Date.now()) / DAY), 365)
  }
  assert.deepEqual(away.troubles, [])
})

test('a client seals nothing to an unsigned owner, or to one without a title', async () => {
  await assert.rejects(ann.send('news.stray', 'x'), { code: 'key_changed', detail: /is not signed/ })
  await assert.rejects(ann.send('news.cat', 'x'), { code: 'key_changed', detail: /has no signed title/ })
})

test('an unsigned sender is refused, even if it is pinned', async () => {
  await bob.pins.add('known', await keyOf('known'))
  for (const sender of [known, stray]) {
    await sender.send('bob', 'after')
    const command = sender === known ? 'allow-earlier' : 'add'
    const hint = new RegExp(`org sign ${sender.name} KEY.*trust ${command} ${sender.name} [0-9a-f]{64}.* --earlier$`)
    await assert.rejects(bob.receive('bob'), { code: 'key_changed', hint })
  }
  await ann.send('bob', 'signed')
  assert.deepEqual(await take(bob, 'bob'), ['signed'])
})

test('a statement that is damaged or has expired signs nothing', async (t) => {
  const client = await cluster.client(cluster.host('ann', 'ann-fresh'))
  const damage = changeReplies(t, 'statement_list', ({ statements }) => {
    for (const statement of statements) statement[statement.length - 20] ^= 1
  })
  await assert.rejects(client.send('bob', 'x'), /is not signed by the organisation/)
  damage.restore()
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 400 * DAY })
  await assert.rejects(client.send('bob', 'x'), { detail: /was signed only until/, hint: /sealmq renew bob$/ })
})

test('the pin follows a new key that the organisation signs, and the old key becomes a former one', async () => {
  await cluster.unfinished('id new ann --dir other --ca c/ca --yes')
  await cluster.go(`org sign ann ${(await cluster.go('id show ann --dir other --key')).trim()}`)
  renameSync(cluster.path('other/ann'), file('ann-new'))
  const moved = []
  bob.on('newKey', (name) => moved.push(name))
  const seen = []
  for (const sender of [await cluster.client('ann-new'), ann]) {
    await sender.send('bob', 'x')
    const m = await next(bob, 'bob')
    seen.push([m.trust, m.signed])
    await m.ack()
  }
  assert.deepEqual(seen.flat(), ['pinned', true, 'former', false])
  assert.deepEqual(moved, ['ann'])
})

test('a renewal may not loosen the rules, or name a key that the present one has not signed', async () => {
  const go = (words, dir = 'e') => cluster.go(`--context ${dir}/context.toml ${words}`)
  const copy = (from, to) => cpSync(cluster.path(from), cluster.path(to), { recursive: true })
  await cluster.go('init --out e --nodes 1 --port 0')
  // The CA in loose knows nothing of the enforcement, whose time is in the first six bytes of org.pem.
  copy('e', 'loose')
  const loosen = (text) => Buffer.concat([Buffer.of(0), Buffer.from(text, 'base64').subarray(6)]).toString('base64')
  edit(cluster.path('loose/ca/org.pem'), (pem) => pem.replace(/(?<=-\n)[^-]+(?=\n)/, loosen))
  await go('id new dan --lifetime 10d', 'loose')
  for (const to of ['e/id/dan', 'dan']) copy('loose/id/dan', to)

  const credentials = Credentials.inDirectory(pemFile(cluster.path('e/client-ca.crt')), cluster.path('dan'))
  const renew = async (days, dir = 'e') => {
    await go(`renew dan --offline --lifetime ${days}d`, dir)
    return credentials.renew(new X509Certificate(readFileSync(cluster.path(`${dir}/id/dan/client.crt`))).raw)
  }
  const { signer, enforced } = credentials.membership
  assert.deepEqual([enforced, await renew(20)], [0, true])
  await assert.rejects(renew(30, 'loose'), /would admit unsigned names.*copy the certificate to this host/)
  await go('org init --replace --offline --yes')
  assert.equal(await renew(40), true)
  assert.notEqual(credentials.membership.signer.key, signer.key)
  rmSync(cluster.path('e/ca/org.key'))
  await go('org init --replace --lost --offline --yes')
  await assert.rejects(renew(50), /names another organisation key/)
  assert.ok(credentials.membership.enforced)
})

test('statements from before a pin do not move it, and a replaced key counts for the past', () => {
  const [a, b] = [1, 2].map((n) => new Claim('bob', Buffer.alloc(32, n), 'bob'))
  const all = new Pinned()
  all.pins.set('bob', { ...newPin('bob', a.key, 'bob', 5500), marks: MARK.recorded })
  assert.throws(() => judge(all, [], b, { signed: 4999 }), /has changed/)
  assert.deepEqual(judge(all, [], b, { signed: 5000 }), { trust: 'pinned', moved: true })
  const statements = [
    { key: a.key, since: 1, until: 2 * DAY },
    { key: b.key, since: 10, until: 30 },
  ]
  for (const now of [15, 3 * DAY])
    assert.deepEqual(verdictOf(statements, [a.key], now), { other: true, past: { since: 1, until: 10 + DAY } })
  assert.deepEqual(verdictOf(statements, [b.key, a.key], 25), { signed: statements[1] })
})
