// A running client follows the organisation, by the stories that client/internal/names/following_test.go describes.
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { Directory } from '../dist/client/org/directory.js'
import { formerOwnerOf, OwnerChanged } from '../dist/client/pins/moves.js'
import { Claim, meet } from '../dist/client/pins/names.js'
import { pinOwner } from '../dist/client/pins/owners.js'
import { MARK, newPin } from '../dist/client/pins/state.js'
import { noteArrival, Pins } from '../dist/client/pins/store.js'
import { Senders } from '../dist/client/recv/senders.js'
import { DAY } from '../dist/internal/time.js'
import { encodeStatement, keyOf } from './statements.js'

const BEGAN = Date.UTC(2030, 0)
const timeOf = (day) => BEGAN + Math.round(day * DAY)
const dayOf = (time) => (time - BEGAN) / DAY

function claimOf(name, [key, ...former]) {
  const claim = new Claim(name, Buffer.from(keyOf(key), 'hex'), '')
  claim.former.push(...former.reverse().map((letter) => ({ key: keyOf(letter), replaced: timeOf(1) })))
  return claim
}

class Story {
  says = []
  credentials = {}
  scopes = []
  identity = claimOf('me', 'm')
  dir = mkdtempSync(join(tmpdir(), 'sealmq-'))

  constructor(t) {
    this.t = t
    t.after(() => rmSync(this.dir, { recursive: true }))
    t.mock.timers.enable({ apis: ['Date'], now: BEGAN })
    this.restart()
  }

  restart() {
    const routes = { ask: async () => ({ statements: this.says }) }
    this.pins = new Pins(this.dir, false, this.t.signal)
    this.directory = new Directory(this.t.signal, routes, this.credentials, this.scopes, this.identity, this.pins)
  }

  day([day]) {
    this.t.mock.timers.tick(timeOf(day) - Date.now())
  }

  #say(what, since, { issued = since, until = 300, ended }) {
    const times = { since: timeOf(since), issued: timeOf(issued), until: timeOf(until), ended: ended && timeOf(ended) }
    this.says.push(encodeStatement({ ...what, ...times }))
  }
  name([subject, key, since], options) {
    this.#say({ subject, key }, since, options)
  }
  title([subject, resource, since], options) {
    this.#say({ subject, resource }, since, options)
  }
  hide() {
    this.says.pop()
  }

  early() {
    this.credentials.membership = { signer: { key: keyOf('O') }, enforced: 0 }
  }
  move() {
    this.credentials.membership = { signer: { key: keyOf('O') }, enforced: BEGAN }
  }
  choose() {
    this.scopes.push({ names: '>', key: keyOf('O'), since: BEGAN })
  }
  arrive() {
    return this.pins.decide(noteArrival)
  }

  #edit(change) {
    return this.pins.decide((_, changes) => void changes.push(change))
  }
  add([name]) {
    const pin = { ...newPin(name, keyOf(name[0])), marks: MARK.recorded | MARK.added }
    return this.#edit((all) => all.pins.set(name, pin))
  }
  block([name]) {
    const keyless = newPin(name, keyOf('-'))
    return this.#edit((all) => all.pins.set(name, { ...(all.pins.get(name) ?? keyless), blocked: true }))
  }
  accept([name]) {
    return this.#edit((all) => all.setOwner('box', name))
  }

  drop() {
    rmSync(join(this.dir, 'pins.seen'))
    this.restart()
  }
  forget() {
    rmSync(join(this.dir, 'pins.toml'))
    this.drop()
  }
  rekey() {
    this.identity = this.directory.self = claimOf('me', 'ym')
  }

  async send([name], { owner, reply, asker }) {
    const signer = claimOf(name, name[0])
    const keyed = (name) => name && { name, key: keyOf(name[0]) }
    const expected = { wanted: owner ? { name: owner } : keyed(reply), asker: keyed(asker) }
    const claim = { ...(await this.directory.checkOwner(signer, 'box')), signer, mailbox: 'box', me: 'me', ...expected }
    try {
      await this.pins.decide((all, changes) => pinOwner(all, changes, claim))
      return 'ok'
    } catch (e) {
      this.directory.noteRefusal(name, e)
      if (!(e instanceof OwnerChanged)) return e.code === 'key_changed' ? 'refused' : e
      if (e.hint.includes(`sealmq org withdraw ${name} box`)) return 'renew title'
      return e.hint.includes(`sealmq org title ${name} box`) ? 'sign title' : 'changed'
    }
  }

  async former() {
    const { name, until } = await this.pins.decide((all) => formerOwnerOf(all, 'box'))
    return `${name} until ${dayOf(until)}`
  }

  async read([name, keys], { last }) {
    const { pins, directory, identity } = this
    const core = { pins, directory, self: identity, emit() {} }
    const sender = claimOf(name, keys)
    if (last) sender.former.at(-1).replaced = timeOf(last)
    const { outcome } = await new Senders({ keeper: { box: { core } }, known: { principal: 'me' } }).judge(sender)
    if (outcome instanceof Error) return 'refused'
    const by = directory.authorityOf(name)
    if (outcome.trust === 'new') await pins.decide((all, changes) => meet(all, changes, sender, { by }))
    return outcome.until === Infinity ? outcome.trust : `${outcome.trust} until ${dayOf(outcome.until)}`
  }

  async self() {
    if ((await this.directory.findKeyEnd()) <= Date.now()) return 'stops'
    if (await this.directory.checkOwnSignature().catch((e) => e.code === 'key_changed')) return 'unsigned'
    return this.directory.takeExpiryWarning() ? 'warns' : 'sends'
  }
}

const stories = JSON.parse(readFileSync(new URL('../../internal/names/testdata/following.json', import.meta.url)))
for (const [name, steps] of Object.entries(stories)) {
  test(name, async (t) => {
    const story = new Story(t)
    for (const step of ['move', 'name me m 0', 'name ann a 0', 'name bob b 0', ...steps]) {
      const [command, want] = step.split(': ')
      const [verb, ...words] = command.split(' ')
      const options = Object.fromEntries(words.map((word) => word.split('=')))
      assert.equal(await story[verb](words, options), want, step)
    }
  })
}
