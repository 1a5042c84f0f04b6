// The cache of accepted sessions, and handles, without a cluster.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { formatHandle, parseHandle } from 'sealmq/wire'
import { Recent } from '../dist/client/recent.js'
import { Opener } from '../dist/client/recv/opener.js'
import { sessionId } from '../dist/internal/bytes.js'

test('a cached session is valid only for its mailbox and owner', async () => {
  const [birth, init, sessions] = [Buffer.alloc(16, 1), Buffer.from('header'), new Recent(16)]
  /** Opens a message of the session, and returns whether the session had to be accepted for that. */
  async function accepts(name, id, owner) {
    const opener = new Opener({ box: { name } }, sessions)
    opener.known = { ref: { id: Buffer.alloc(16, id) }, record: { owner: { key: Buffer.alloc(32, owner) } } }
    let accepted = false
    opener.openSession = async () => {
      accepted = true
      return { sender: { name: 'alice', key: Buffer.alloc(32) } }
    }
    opener.unseal = () => Promise.reject(new Error('the session was found'))
    const session = sessionId(birth, init)
    opener.learn(birth, session, init, [])
    await assert.rejects(opener.open({ birth, header: { session } }, false), /the session was found/)
    return accepted
  }
  assert.deepEqual([await accepts('a', 1, 1), await accepts('a', 1, 1)], [true, false])
  const others = { name: await accepts('b', 1, 1), id: await accepts('a', 2, 1), owner: await accepts('a', 1, 2) }
  assert.deepEqual(others, { name: true, id: true, owner: true })
})

test('a handle may end in a digest', () => {
  const short = 'h1.AAAAAAAAAAEABxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJwHX22tZ'
  assert.equal(formatHandle(parseHandle(`${short}.0123456789abcd-_`)), short)
  for (const end of ['.', '.0123456789abcde', '.0123456789abcde=', '.0123456789abcdef\n'])
    assert.throws(() => parseHandle(short + end))
})
