// Nodes that are too old for this client, or the reverse, played by a real node whose replies are changed.
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { Connection } from '../dist/client/conn/connection.js'
import { fromCode } from '../dist/client/error.js'
import { CODES, NODE_KNOWS, OPTION } from '../dist/wire/index.js'
import { Cluster } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
await (await cluster.client('bob')).ensureMailbox('box')
const { request } = Connection.prototype

/** Passes the replies to one type of request through `change`. */
function changeReplies(t, changed, change) {
  t.mock.method(Connection.prototype, 'request', async function (type, ...rest) {
    const reply = await request.call(this, type, ...rest)
    return type === changed ? change(reply) : reply
  })
}

test('a node without a capability is retried until the deadline', async (t) => {
  let missing
  changeReplies(t, 'hello', (hello) => ({ ...hello, capabilities: hello.capabilities & ~missing }))
  for (missing of Object.values(NODE_KNOWS)) {
    await assert.rejects(cluster.client('ann', { timeout: 500 }), { code: 'unavailable', hint: /needs an upgrade/ })
  }
})

test('a node that gains its capabilities is used', async (t) => {
  let hellos = 0
  changeReplies(t, 'hello', (hello) => (++hellos <= 3 ? { ...hello, capabilities: 0n } : hello))
  await (await cluster.client('ann')).send('box', 'x')
  assert.ok(hellos > 3)
})

test('a mailbox without the SQS rules is refused', async (t) => {
  const isKept = ({ tag }) => tag !== OPTION.resolve_reply.sqs_rules
  changeReplies(t, 'resolve', (reply) => ({ ...reply, options: reply.options.filter(isKept) }))
  await assert.rejects((await cluster.client('ann')).send('box', 'x'), { code: 'unsupported', hint: /an upgrade/ })
})

test('a refused client shows the reason, and does not retry', async (t) => {
  const code = 'unsupported_version'
  const number = CODES.findIndex(([name]) => name === code)
  let hellos = 0
  changeReplies(t, 'hello', () => {
    hellos++
    throw fromCode(number, 0, 'upgrade this client')
  })
  await assert.rejects(cluster.client('ann'), { code, retryable: false, message: /upgrade this client/ })
  assert.equal(hellos, 1)
})
