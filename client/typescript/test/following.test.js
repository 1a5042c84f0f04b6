// Running clients apply the rules of following-vectors.test.js.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { Connection } from '../dist/client/conn/connection.js'
import { DAY } from '../dist/internal/time.js'
import { Cluster, take } from './cluster.js'
import { encodeStatement, setKey } from './statements.js'

const cluster = await Cluster.start()
after(() => cluster.end())
for (const name of ['ann', 'bob', 'sam', 'old']) await cluster.identity(name)
const [ann, bob] = [await cluster.client('ann'), await cluster.client('bob')]

test('a running sender follows a newer title, also for an owner that Go has pinned', async () => {
  await ann.ensureMailbox('box')
  await cluster.go('--as sam send box first')
  const [sam, moves] = [await cluster.client('sam'), []]
  sam.on('newOwner', (...names) => moves.push(names))
  sam.on('newKey', (name) => moves.push(name))
  await sam.send('box', 'second')
  await cluster.go('--as ann mailbox rm box --yes')
  await bob.ensureMailbox('box')
  await assert.rejects(sam.send('box', 'refused'), /sealmq org title bob box/)
  await cluster.go('org title bob box --yes')
  await sam.send('box', 'third')
  assert.deepEqual(await take(bob, 'box'), ['third'])
  assert.deepEqual(moves, [['box', 'bob', 'ann']])

  // Go reads what Node.js has noted.
  await sam.close()
  await cluster.go('--as bob mailbox rm box --yes')
  await cluster.go('--as ann mailbox create box')
  await cluster.go('org title ann box --yes')
  await cluster.go('--as sam send box fourth')

  // Without a listener, the event becomes a warning of the process.
  await cluster.go('--as ann mailbox rm box --yes')
  await bob.ensureMailbox('box')
  await cluster.go('org withdraw bob box')
  await cluster.go('org title bob box --yes')
  const warned = once(process, 'warning')
  await (await cluster.client('sam', { quiet: false })).send('box', 'fifth')
  assert.match((await warned)[0].message, /a mailbox has a new owner.*'newOwner'/)
})

test('a sender whose signed name has expired warns, and still sends', async (t) => {
  await ann.ensureMailbox('late')
  const key = (await cluster.go('--as old id show --key')).trim()
  setKey('O', readFileSync(cluster.path('c/ca/org.key')))
  const expired = encodeStatement({ subject: 'old', key, since: Date.now() - 2 * DAY, until: Date.now() - DAY })
  const { request } = Connection.prototype
  const { mock } = t.mock.method(Connection.prototype, 'request', async function (asked, fields, ...rest) {
    const reply = await request.call(this, asked, fields, ...rest)
    return asked === 'statement_list' && fields.name === 'old' ? { ...reply, statements: [expired] } : reply
  })
  const [old, warnings] = [await cluster.client('old'), []]
  old.on('warning', (e) => warnings.push(e.message))
  await old.send('late', 'while expired')
  assert.match(warnings.join(), /signed name expired.*sealmq renew old/)
  mock.restore()
  assert.deepEqual(await take(ann, 'late'), ['while expired'])
})
