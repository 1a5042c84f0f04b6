// Runs the programs and commands of docs/start/nodejs.md as they are printed, on both kinds of cluster.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { Cluster, program, run, scratch, sealmq, source, until } from './cluster.js'

const page = readFileSync(source('docs/start/nodejs.md'), 'utf8')
const deployment = readFileSync(source('docs/operating/deploy.md'), 'utf8')

/** Returns the sh block of a page that contains a text. */
const block = (markdown, text) => [...markdown.matchAll(/```sh\n(.*?)```/gs)].find((m) => m[1].includes(text))[1]

/** `addServices` is the block that writes the credentials files. `context` is that of the cluster's operator. */
async function followPage(t, context, addServices, signal) {
  const cwd = scratch()
  for (const dir of ['bin', 'node_modules']) mkdirSync(join(cwd, dir))
  symlinkSync(program, join(cwd, 'bin/sealmq'))
  symlinkSync(source('client/typescript'), join(cwd, 'node_modules/sealmq')) // package.js tests the installation.
  const PATH = [join(cwd, 'bin'), dirname(process.execPath), process.env.PATH].join(':')
  const shell = (script) => run('sh', ['-euc', script], { cwd, env: { PATH, HOME: cwd, SEALMQ_CONTEXT: context } })
  for (const [, name, code] of page.matchAll(/as `(\w+\.mjs)`:\n\n```js\n(.*?)```/gs)) {
    writeFileSync(join(cwd, name), code)
  }
  await shell(addServices)

  const [[, startWorker, ready], ...producers] = page.matchAll(/^\$ (.*)\n([^$`]*)/gm)
  const worker = shell(`exec env ${startWorker}`)
  t.after(() => worker.child.kill('SIGKILL'))
  await Promise.race([worker, once(worker.child.stdout, 'data')])
  assert.equal(producers.length, 2)
  for (const [, command, shown] of producers) assert.equal((await shell(command)).stdout, shown)

  const [sendNonsense, listDeadLetters] = block(page, 'nonsense').split('\n')
  await shell(sendNonsense)
  await Promise.race([worker, until(async () => /verdict/.test((await shell(listDeadLetters)).stdout))])
  worker.child.kill(signal)
  assert.equal((await worker).stdout, ready + [1, 2, 3].map((n) => `handling order-${n} from shop\n`).join(''))
  const dead = await shell('sealmq --context billing.creds peek billing.orders --state dead -o json')
  assert.match(dead.stdout, /not an order/)
}

test('the tutorial runs on a development cluster', async (t) => {
  const dir = scratch()
  const context = join(dir, 'sealmq-dev/context.toml')
  const dev = sealmq('dev --nodes 1 --port 0', dir)
  await Promise.race([dev, until(() => existsSync(context))])
  try {
    await followPage(t, context, block(page, 'service add'), 'SIGINT')
  } finally {
    dev.child.kill('SIGINT')
    await dev
  }
})

test('the tutorial runs with the services of the deployment guide', async (t) => {
  const cluster = new Cluster()
  t.after(() => cluster.end())
  await cluster.go('init --out c --nodes 3 --groups 4 --port 0')
  await cluster.startNodes()
  await followPage(t, cluster.context, block(deployment, 'service add'), 'SIGTERM')
})
