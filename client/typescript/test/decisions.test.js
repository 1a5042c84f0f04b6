// A person's decisions: the pins in a credentials file, and the replacement of an identity.
import assert from 'node:assert/strict'
import { copyFileSync, cpSync, readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { connect } from 'sealmq'
import { combinePins, NO_KEY } from '../dist/client/pins/combine.js'
import { newPin } from '../dist/client/pins/state.js'
import { Cluster, scratch, source, take, until } from './cluster.js'

const cluster = await Cluster.start()
after(() => cluster.end())

test('pins combine as in Go', () => {
  const decode = ({ key, principal, seen = 0, former = '', offers = '', distrusted = {}, ...rest }) => ({
    ...newPin('shop', key === '-' ? NO_KEY : key, principal, seen),
    conflict: false,
    former: [...former].map((key) => ({ key, replaced: 0 })),
    offers: [...offers],
    distrusted: Object.entries(distrusted).map(([key, replaced]) => ({ key, replaced })),
    ...rest,
  })
  const vectors = JSON.parse(readFileSync(source('client/internal/pinstore/testdata/combine.json')))
  for (const [name, { file, host, want }] of Object.entries(vectors)) {
    const got = combinePins(decode(file), decode(host))
    got.distrusted.sort((a, b) => a.key.localeCompare(b.key))
    assert.deepEqual(got, decode(want), name)
  }
})

test('a deployed block reaches a running host with state, and ends with the next file', async (t) => {
  for (const name of ['billing', 'shop']) await cluster.go(`service add ${name} --out ${name}`)
  const path = join(scratch(), 'billing')
  const deploy = () => {
    copyFileSync(cluster.path('billing'), `${path}.next`)
    renameSync(`${path}.next`, path)
  }
  deploy()
  const [billing, shop] = [await connect(path), await connect(cluster.path('shop'))]
  t.after(() => Promise.all([billing.close(), shop.close()]))
  const isBlocked = async () => (await billing.pins.list()).some((pin) => pin.blocked)
  await billing.ensureMailbox('box')
  await shop.send('box', 'before')
  assert.deepEqual(await take(billing, 'box'), ['before'])

  await cluster.go('--context billing trust block shop')
  deploy()
  await until(isBlocked)
  for (const [from, body, options] of [
    [shop, 'blocked', {}],
    [billing, 'a copy', { headers: { 'sqs:sender': 'shop' } }],
    [billing, 'sqs1 \n{"sqs:sender":"shop"}\na copy', { contentType: 'application/vnd.sealmq.sqs' }],
  ]) {
    await from.send('box', body, options)
    await assert.rejects(billing.receive('box'), { code: 'key_changed' })
  }
  await assert.rejects(billing.pins.accept('shop', (await billing.pins.list())[0].fingerprint), { code: 'config' })

  await cluster.go('--context billing trust rm shop')
  deploy()
  await until(async () => !(await isBlocked()))
  await billing.ensureMailbox('later')
  await shop.send('later', 'after')
  assert.deepEqual(await take(billing, 'later'), ['after'])
})

test('a keyring that returns after a replacement makes no mail look forged', async () => {
  const sam = await cluster.client('sam')
  await cluster.identity('ann')
  await cluster.go('--as ann mailbox create signed')
  await sam.send('signed', 'genuine')
  const early = scratch()
  cpSync(cluster.path('c/id/ann/keyring'), early, { recursive: true })
  const [signer, aside] = [cluster.path('c/ca/org.key'), cluster.path('org.key')]
  renameSync(signer, aside) // The next key stays unsigned.
  await cluster.unfinished('--as ann id rekey --yes')
  renameSync(aside, signer)
  await cluster.go('--as ann mailbox create unsigned')
  await sam.send('unsigned', 'genuine')
  renameSync(cluster.path('c/id/ann'), cluster.path('lost'))
  await cluster.go('id new ann --replace --yes')
  for (const from of [cluster.path('lost/keyring'), early])
    cpSync(from, cluster.path('c/id/ann/keyring'), { recursive: true })
  const ann = await cluster.client('ann')
  assert.deepEqual(await take(ann, 'signed'), ['genuine'])
  await assert.rejects(ann.receive('unsigned'), { code: 'no_key' })
})
