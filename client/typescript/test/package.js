// Installs the package as users do. It needs the npm registry, and the git URL has only what is committed.
import assert from 'node:assert/strict'
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { Cluster, run, scratch, source } from './cluster.js'

const ESBUILD = '0.28.2'
const here = source('client/typescript')
const cluster = await Cluster.start()
after(() => cluster.end())
await cluster.identity('you')
await cluster.go('--as you mailbox create bundled --set opens=compressed')
const SEALMQ_CONTEXT = cluster.otherContext((text) => text.replace('id/admin', 'id/you'))
// Without what `npm run` says about this project.
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_.*prefix$/.test(name))),
  SEALMQ_CONTEXT,
}

/** `inside` is the directory of the client within the installed package. */
async function install(what, inside) {
  const cwd = scratch()
  const command = async (...words) => (await run(words[0], words.slice(1), { cwd, env })).stdout
  writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }')
  await command('npm', 'install', '--no-audit', what)
  assert.ok(!existsSync(join(cwd, 'node_modules/@opentelemetry/api')))
  const installed = join(cwd, 'node_modules/sealmq', inside)
  assert.match(readFileSync(join(installed, 'README.md'), 'utf8'), /^# SealMQ for JavaScript/)
  cpSync(join(installed, 'examples'), cwd, { recursive: true })
  assert.equal(await command('node', 'hello.js'), 'you says hello\n')
  const parts = ['', '/wire', '/envelope', '/postgres', '/testing']
  writeFileSync(join(cwd, 'old.cjs'), parts.map((part) => `require('sealmq${part}')\n`).join(''))
  await command('node', 'old.cjs')

  writeFileSync(join(cwd, 'wrong.ts'), "import { connect } from 'sealmq'\n// @ts-expect-error\nconnect({ as: 1 })\n")
  const compilerOptions = {
    strict: true,
    noEmit: true,
    checkJs: true,
    module: 'nodenext',
    typeRoots: [join(here, 'node_modules/@types')],
  }
  writeFileSync(join(cwd, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
  await command(join(here, 'node_modules/.bin/tsc'))
  cpSync(join(cwd, 'wrong.ts'), join(cwd, 'wrong.cts'))
  await command(join(here, 'node_modules/.bin/tsc'), '--module', 'node16')
  return cwd
}

/** Bundles the program in test/testdata/bundled.js, and runs it where there are no packages and no other programs. */
async function bundle(cwd) {
  await run('npm', ['install', '--no-audit', '--ignore-scripts', `esbuild@${ESBUILD}`], { cwd, env })
  cpSync(join(here, 'test/testdata/bundled.js'), join(cwd, 'bundled.js'))
  for (const [format, name] of Object.entries({ esm: 'out.mjs', cjs: 'out.cjs' })) {
    const out = join(scratch(), name)
    const args = ['bundled.js', '--bundle', '--platform=node', `--format=${format}`, `--outfile=${out}`]
    await run(join(cwd, 'node_modules/.bin/esbuild'), args, { cwd, env })
    const { stdout } = await run(process.execPath, [out], { env: { PATH: scratch(), SEALMQ_CONTEXT } })
    assert.equal(stdout, 'compressed 6000\n')
  }
}

test('from npm pack, and bundled', async () => {
  const dir = scratch()
  const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', dir], { cwd: here, env })
  await bundle(await install(join(dir, stdout.trim()), ''))
})

test('from a git URL, as in docs/start/nodejs.md', async () => {
  await install(`git+${pathToFileURL(source(''))}`, 'client/typescript')
})

test('both manifests agree, and the lock file names no registry', () => {
  const read = (path) => readFileSync(source(path), 'utf8')
  const top = JSON.parse(read('package.json').replaceAll('./client/typescript/', './'))
  const own = JSON.parse(read('client/typescript/package.json'))
  const same = ['name', 'version', 'engines', 'exports', 'dependencies', 'peerDependencies', 'peerDependenciesMeta']
  for (const key of same) assert.deepEqual(top[key], own[key])
  for (const dir of ['.', 'bench'])
    assert.doesNotMatch(read(`client/typescript/${dir}/package-lock.json`), /"resolved"/)
})
