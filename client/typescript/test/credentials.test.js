// Credentials files, and Secrets that change under a running client.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import { PassThrough } from 'node:stream'
import { after, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'sealmq'
import { readContext } from '../dist/client/files/context.js'
import { parseCredentials } from '../dist/client/files/credentials.js'
import { isOnReadOnlyMount } from '../dist/client/files/disk.js'
import { Cluster, scratch, source, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())
const textOf = (name) => readFileSync(cluster.path(name), 'utf8')
await cluster.go('service add shop --out shop')
await cluster.go('service add billing --out billing')

async function start(t, options) {
  const client = Object.assign(await connect(options), { troubles: [] })
  for (const event of ['warning', 'refused']) client.on(event, (e) => client.troubles.push(e))
  t.after(() => client.close())
  return client
}

/** Does what a kubelet does: each file is a link into ..data, which is a link to the present version. */
function mountSecret(dir, files) {
  const [version, data] = [mkdtempSync(join(dir, '..version')), join(dir, '..data')]
  const before = existsSync(data) && realpathSync(data)
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(version, name), text, { mode: 0o400 })
    if (!before) symlinkSync(join('..data', name), join(dir, name))
  }
  symlinkSync(basename(version), `${data}_tmp`)
  renameSync(`${data}_tmp`, data)
  if (before) rmSync(before, { recursive: true })
}

test('the text survives editors, and an error shows none of it', async () => {
  const example = readFileSync(source('internal/credentials/testdata/example.creds'), 'utf8')
  for (const lineBreak of ['\n', '\r\n', '\r', '\n    ', ' ', '']) {
    const parts = parseCredentials('', `\ufeff${example.replaceAll('\n', lineBreak)}`)
    assert.deepEqual([parts.size, `${parts.get('unknown')}`], [3, 'kept'])
  }
  const text = textOf('shop')
  for (const [options, reason] of [
    [{ credentialsText: text.slice(0, 900) }, /cut off/],
    [{ credentialsText: text.slice(900) }, /cut off/],
    [{ credentialsText: '' }, /cut off/],
    [{ credentialsText: text.slice(0, 900) + text.slice(965) }, /damaged/],
    [{ credentialsText: text + text }, /several/],
    [{ credentialsText: example }, /no private keys/],
    [{ credentialsText: text, as: 'billing' }, /not of "billing"/],
    [{ credentialsText: text, context: cluster.context }, /replaces/],
    [{ credentials: text, context: cluster.context }, /bad_request/],
    [text, /in place of a path/],
    [btoa(text), /in place of a path/],
    [btoa(text).slice(100).replace(/.{76}/g, '$&\n'), /in place of a path/],
    ['q0Zx/8Kd+Vn3RtYw1LpBe7HsUj5Ma2CfGi4ONo6TkXE=', /in place of a path/],
    ['0b1f6a52-7c3e-4d09-9e21-5a8c4f7d3b60', /in place of a path/],
    ['/run/secrets/SealMQ/missing', /no context at \/run/],
  ]) {
    const { message } = await connect(options).catch((e) => e)
    assert.match(message, reason)
    assert.doesNotMatch(message, /[\w+/]{40}/)
  }
})

test('a client keeps its pins beside its file, and saves nothing for a variable', async (t) => {
  const billing = await start(t, cluster.path('billing'))
  await billing.ensureMailbox('quiet')
  assert.ok(existsSync(cluster.path('billing.state/pins.toml')) && !existsSync(cluster.path('billing.state/keyring')))
  const files = readdirSync(cluster.dir)
  process.env.SEALMQ_CREDENTIALS = textOf('shop')
  const shop = await start(t).finally(() => delete process.env.SEALMQ_CREDENTIALS)
  await shop.send('quiet', 'hello')
  assert.deepEqual(await take(billing, 'quiet'), ['hello'])
  assert.deepEqual([billing.troubles, shop.troubles, readdirSync(cluster.dir)], [[], [], files])
})

test('a running client follows a Secret through a rekey, a new TLS key and a block', async (t) => {
  const [dir, got] = [scratch(), []]
  const deploy = (credentials = textOf('billing')) => mountSecret(dir, { credentials })
  const work = (client, from) => client.work(from, (m) => void got.push(m.text()))
  deploy()
  const billing = await start(t, join(dir, 'credentials'))
  const boxes = ['any.one', 'late', 'named']
  for (const box of boxes) await billing.ensureMailbox(box)
  work(billing, 'named')
  work(billing, 'any.*')
  for (const box of ['named', 'any.one']) await billing.send(box, 'before')
  await until(() => got.length === 2)

  await cluster.unfinished('--context billing id rekey --yes', '')
  const late = await start(t, join(dir, 'credentials'))
  work(late, 'late')
  await assert.rejects(late.receive('late'), { code: 'key_changed', hint: /Deploy/ })
  await until(() => late.health().error?.code === 'key_changed')
  const shop = await start(t, { credentialsText: textOf('shop') })
  for (const box of boxes) await shop.send(box, box)
  deploy(textOf('billing').slice(0, 900))
  await until(() => billing.troubles.some((e) => /keeps the earlier one.*cut off/.test(e.message)))
  deploy()
  await until(() => boxes.every((box) => got.includes(box)))

  await cluster.go('service update billing --new-key')
  await cluster.go(`--context billing trust add shop ${(await cluster.go('--context shop id show --key')).trim()}`)
  await cluster.go('--context billing trust block shop')
  deploy()
  await until(async () => (await billing.pins.list()).some((pin) => pin.blocked))
  await billing.send('named', 'after')
  await until(() => got.includes('after'))
})

test('a prepared file works through the switch, and after a rollback', async (t) => {
  const [dir, got] = [scratch(), []]
  await cluster.go('service add plan --owns plan.> --out plan --yes')
  await cluster.go('service add job --out job')
  await cluster.unfinished('--context job id rekey --yes', '')
  const first = textOf('plan')
  mountSecret(dir, { credentials: first })
  const mounted = await start(t, join(dir, 'credentials'))
  for (const name of ['plan', 'job']) await cluster.go(`--context ${name} id rekey --prepare`)
  const [prepared, preparedJob] = [textOf('plan'), textOf('job')]
  mountSecret(dir, { credentials: prepared })
  const variable = await start(t, { credentialsText: prepared })
  for (const box of ['plan.a', 'plan.b', 'plan.c']) await variable.ensureMailbox(box)
  mounted.work('plan.a', (m) => void got.push(m.text()))
  variable.work('plan.b', (m) => void got.push(m.text()))
  await variable.send('plan.c', 'earlier', { key: 'once' })
  await cluster.go('--context plan mailbox create plan.large --set opens=large')
  const body = new PassThrough()
  const uploading = variable.sendStream('plan.large', body)
  body.write(Buffer.alloc(3 << 20))
  await until(async () => (await variable.showMailbox('plan.large')).bytes > 0)

  for (const name of ['plan', 'job']) {
    await cluster.unfinished(`--context ${name} id rekey --switch --yes`, '')
    await cluster.go(`service update ${name}`)
  }
  const job = await start(t, { credentialsText: preparedJob })
  for (const box of ['plan.a', 'plan.b', 'plan.c']) await job.send(box, box)
  await until(() => got.length === 2)
  assert.ok((await variable.send('plan.c', 'earlier', { key: 'once' })).duplicate)
  assert.deepEqual(await take(await start(t, { credentialsText: prepared }), 'plan.c'), ['earlier'])
  const [fromJob] = await cluster.json('--context plan recv plan.c')
  assert.deepEqual([fromJob.sender, fromJob.signed], ['job', true]) // The former key is not signed any more.
  body.end(Buffer.alloc(2 << 20))
  await uploading
  assert.ok((await cluster.go('--context plan recv plan.large')).length >= 5 << 20)

  // The client that has switched takes over a mailbox that an outdated host has created.
  const outdated = await start(t, { credentialsText: first })
  await outdated.ensureMailbox('plan.late')
  await outdated.send('plan.late', 'one')
  await variable.send('plan.late', 'two')
  assert.deepEqual(await take(mounted, 'plan.late', 2), ['one', 'two'])
  await assert.rejects(outdated.work('plan.a', assert.fail), { code: 'key_changed', hint: /Restart/ })
  assert.deepEqual([mounted.troubles, variable.troubles, job.troubles], [[], [], []])
})

test('a sender waits for an unfinished switch, which a program with the prepared file finishes', async (t) => {
  await cluster.go('service add half --owns half.> --out half --yes')
  await cluster.go('--context half mailbox create half.done')
  const outdated = await start(t, { credentialsText: textOf('half') })
  await cluster.go('--context half id rekey --prepare')
  const prepared = textOf('half')
  await cluster.unfinished('--context half id rekey --switch --yes', '')
  for (const box of ['half.left', 'half.idle']) await outdated.ensureMailbox(box) // They have the former key.
  await outdated.send('half.idle', 'waiting')
  await outdated.close()
  const final = await start(t, { credentialsText: textOf('half') })
  const shop = await start(t, { credentialsText: textOf('shop') })
  await shop.send('half.done', 'learns the new key')
  const refusal = { code: 'key_changed', hint: /id rekey --switch/ }
  await assert.rejects(shop.send('half.left', 'too early', { timeout: 7000 }), refusal)

  const sending = shop.send('half.left', 'patient', { timeout: Infinity })
  const program = await start(t, { credentialsText: prepared })
  await sending
  await shop.send('half.idle', 'later', { timeout: Infinity })
  assert.deepEqual(await take(final, 'half.left'), ['patient'])
  assert.deepEqual(await take(final, 'half.idle', 2), ['waiting', 'later'])
  assert.deepEqual(program.troubles, [])
})

/** Returns the text of credentials with one more part. */
function withPart(text, name, content) {
  const parts = new Map(parseCredentials('text', text)).set(name, content)
  const varint = (n) => (n < 128 ? [n] : [(n & 127) | 128, ...varint(n >> 7)])
  const encode = (key) => [key.length, ...Buffer.from(key), ...varint(parts.get(key).length), ...parts.get(key)]
  const body = Buffer.from([1, ...[...parts.keys()].sort().flatMap(encode)])
  const encoded = Buffer.concat([body, createHash('sha256').update(body).digest()]).toString('base64')
  return `-----BEGIN SEALMQ CREDENTIALS-----\n${encoded}\n-----END SEALMQ CREDENTIALS-----\n`
}

// Version 0.5.0 made the new key of --stolen a sibling of the prepared one, which it saved as a former key.
test('a service opens the jobs of a saved key that is not in its lineage', async (t) => {
  await cluster.go('service add sibling --owns sibling --out sibling --yes')
  await cluster.go('--context sibling mailbox create sibling')
  writeFileSync(cluster.path('switched'), textOf('sibling'), { mode: 0o600 })
  await cluster.go('--context switched id rekey --prepare')
  await cluster.unfinished('--context switched id rekey --switch --yes', '')
  await cluster.go('--context switched send sibling job')
  const key = (await cluster.go('--context switched id show --key')).trim()
  await cluster.go('service update sibling --stolen')
  await cluster.go('--context sibling mailbox reclaim --former-key switched --yes')

  const stranger = await start(t, { credentialsText: textOf('sibling') })
  await assert.rejects(stranger.receive('sibling'), { code: 'key_changed' })
  await cluster.go('--context sibling mailbox retry sibling --all')
  const saved = parseCredentials('switched', textOf('switched')).get('identity.key')
  const credentialsText = withPart(textOf('sibling'), `identity.former-${key.slice(0, 16)}.key`, saved)
  assert.deepEqual(await take(await start(t, { credentialsText }), 'sibling'), ['job'])
})

test('mail opens when the lost file turns up', async (t) => {
  await cluster.go('service add lost --owns lost --out lost --yes')
  await cluster.go('--context lost mailbox create lost')
  await cluster.go('--context shop send lost waiting')
  await cluster.go('id new lost --replace --yes')
  await cluster.go('id pack lost --out replaced')
  await (await start(t, cluster.path('replaced'))).setMailbox('lost', { ttl: 20 * 86_400_000 }) // It puts a keyring.
  await cluster.go('--context replaced mailbox reclaim --former-key lost --yes')
  assert.deepEqual(await take(await start(t, cluster.path('replaced')), 'lost'), ['waiting'])
})

test('a running sender leaves the key of a thief who has rekeyed first', async (t) => {
  await cluster.go('service add robbed --owns robbed --out robbed --yes')
  await cluster.go('--context robbed mailbox create robbed')
  await sleep(1000) // A pin has its time in seconds, and must be newer than the signed name.
  const shop = await start(t, { credentialsText: textOf('shop') })
  await shop.send('robbed', 'before')
  writeFileSync(cluster.path('copy'), textOf('robbed'), { mode: 0o600 })
  await cluster.unfinished('--context copy id rekey --yes', '')
  await shop.send('robbed', 'to the thief')
  await cluster.go('service update robbed --stolen')
  await cluster.go('--context robbed mailbox discard robbed --yes')
  await shop.send('robbed', 'after')
  assert.deepEqual(await take(await start(t, cluster.path('robbed')), 'robbed'), ['after'])
  await assert.rejects(connect(cluster.path('copy')), { code: 'unauthenticated' })
})

test('a running receiver follows the successor that the organisation has chosen', async (t) => {
  await cluster.go('service add twice --out twice')
  await sleep(1000)
  const shop = await start(t, { credentialsText: textOf('shop') })
  await shop.ensureMailbox('forks')
  writeFileSync(cluster.path('rolled-back'), textOf('twice'), { mode: 0o600 })
  const got = []
  shop.work('forks', (m) => void got.push(m.text()))
  for (const file of ['twice', 'rolled-back']) {
    await cluster.unfinished(`--context ${file} id rekey --yes`, '')
    await cluster.go(`--context ${file} send forks ${file}`)
    const isSeen = (pin) => pin.name === 'twice' && pin.blocked === (file === 'rolled-back')
    await until(async () => (await shop.pins.list()).some(isSeen))
  }
  await cluster.go('service update rolled-back')
  await cluster.go('--context rolled-back send forks signed')
  await until(() => got.includes('signed'))
})

test('the paths of a context follow a Secret', () => {
  const dir = scratch()
  const context = textOf('c/context.toml').replace('ca/client.crt', 'ca.crt').replace('id/admin', '.')
  mountSecret(dir, { 'context.toml': context, 'ca.crt': 'old' })
  const { ca, identity } = readContext(join(dir, 'context.toml'))
  mountSecret(dir, { 'context.toml': context, 'ca.crt': 'new' })
  for (const path of [ca, join(identity, 'ca.crt')]) assert.equal(readFileSync(path, 'utf8'), 'new')
})

test('a read-only mount is recognized without the permission to write', () => {
  const table = 'a / overlay rw,errors=remount-ro 0 0\nb /etc/my\\040secret tmpfs ro,nodev 0 0\n'
  const paths = ['/etc/my secret/key', '/etc/my secret', '/etc/my secrets/key']
  assert.deepEqual(
    paths.map((path) => isOnReadOnlyMount(path, table)),
    [true, true, false],
  )
})

test('a variable may have escaped line breaks, and a path in it leads to the right variable', () => {
  const text = readFileSync(source('internal/credentials/testdata/example.creds'), 'utf8')
  const parse = (value) => parseCredentials('$SEALMQ_CREDENTIALS', value)
  assert.deepEqual(parse(text.replaceAll('\n', '\\r\\n')), parse(text))
  assert.throws(() => parse('/run/shop.creds'), /SEALMQ_CONTEXT/)
})
