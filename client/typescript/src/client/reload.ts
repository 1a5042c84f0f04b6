// Uses the parts of a credentials file, and follows that file when it is replaced.
import { Identity } from '../envelope/index.js'
import { hex } from '../internal/bytes.js'
import { SECOND } from '../internal/time.js'
import { Credentials } from './conn/credentials.js'
import type { Pem } from './conn/pem.js'
import type { Core } from './core.js'
import { asError, SealMQError } from './error.js'
import { passphraseOf, readContext } from './files/context.js'
import { type Parts, partOf } from './files/credentials.js'
import { stamp } from './files/disk.js'
import { parseScopes, type Scope } from './org/scopes.js'
import { CarriedPins } from './pins/carried.js'
import { claimOf } from './succession.js'
import { onAbort, Shared } from './wait.js'
import { warnRarely } from './warnings.js'

const RELOAD_EVERY = SECOND

/** The options of `connect` that concern credentials. */
interface Given {
  passphrase?: string | Uint8Array
  organisations?: unknown
}

/** Opens a former or prepared identity key, if there is one. */
export async function openKey(bytes: Buffer | undefined, given: Given): Promise<Identity | undefined> {
  try {
    return bytes && (await Identity.open(bytes, passphraseOf(given.passphrase)))
  } catch (e) {
    throw asError(e, 'config', 'a former or prepared identity key')
  }
}

export class CredentialsSource {
  readonly #given: Given
  #parts: Parts
  /** That of the part identity.key, once it is open. */
  #identity!: Identity
  #seen = ''
  /** Counts the changes of the certificate and the CAs. */
  #revision = 0

  constructor(parts: Parts, given: Given) {
    this.#parts = parts
    this.#given = given
  }

  get parts(): Parts {
    return this.#parts
  }

  pem(name: string): Pem {
    return { name: 'in the credentials', stamp: () => `${this.#revision}`, read: () => `${this.#parts.get(name)}` }
  }

  openCertificate(): Credentials {
    return new Credentials(this.pem('client-ca.crt'), this.pem('client.crt'), this.pem('client.key'))
  }

  async openIdentity(): Promise<Identity> {
    try {
      const key = partOf(this.#parts, 'identity.key')
      const identity = await Identity.open(key, passphraseOf(this.#given.passphrase))
      const former = this.#parts.get('identity.former')
      if (former) identity.readFormer(former)
      this.#identity = identity
      return identity
    } catch (e) {
      throw asError(e, 'config', 'the identity in the credentials')
    }
  }

  /** Returns the key that is to succeed an identity's, if `sealmq id rekey --prepare` has added one. */
  openPrepared(after: Identity): Promise<Identity | undefined> {
    return openKey(this.#parts.get(`identity.after-${hex(after.publicKey).slice(0, 16)}.key`), this.#given)
  }

  readScopes(): Scope[] {
    const text = this.#parts.get('orgs.toml')
    return text ? parseScopes('orgs.toml', text) : []
  }

  /** Looks at the file until the client ends. */
  watch(core: Core, path: string): void {
    const reloading = new Shared<void>()
    core.reload = () => reloading.run(() => this.#reload(core, path))
    const timer = setInterval(core.reload, RELOAD_EVERY).unref()
    onAbort(core.life, () => clearInterval(timer))
  }

  /** A failure is tried again, because its repair may only change the file's owner or mode. */
  async #reload(core: Core, path: string): Promise<void> {
    try {
      const now = stamp(path)
      if (!now || now === this.#seen) return
      const { cluster, parts } = readContext(path)
      if (!parts || cluster !== core.nodes.context.cluster) throw new Error('it has no credentials for this cluster')
      await this.#adopt(core, new CredentialsSource(parts, this.#given))
      this.#seen = now
    } catch (cause) {
      const detail = 'the credentials file was replaced, but the client keeps the earlier one'
      warnRarely(core, detail, () => new SealMQError('config', detail, { cause }))
    }
  }

  async #adopt(core: Core, next: CredentialsSource): Promise<void> {
    const differs = (name: string) => !partOf(next.parts, name).equals(partOf(this.#parts, name))
    const { succession } = core
    if (!succession) throw new Error('a client that follows a credentials file has no succession')
    const inFile = differs('identity.key') ? await next.openIdentity() : this.#identity
    const prepared = await next.openPrepared(inFile)
    const hasSwitched = prepared?.publicKey.equals(core.identity.publicKey)
    const rekeyed = !hasSwitched && !inFile.publicKey.equals(core.identity.publicKey)
    if (rekeyed) this.#checkSuccessor(core, inFile)
    next.openCertificate()
    const scopes = next.readScopes()
    if (core.pins instanceof CarriedPins) core.pins.follow(next.parts)

    const certified = differs('client.crt')
    if (certified || differs('client-ca.crt')) this.#revision++
    this.#parts = next.parts
    if (this.#given.organisations === undefined) core.directory.scopes = scopes
    this.#identity = inFile
    if (rekeyed) succession.switchTo(inFile)
    // The nodes thus learn that the certificate is deployed.
    else if (certified) core.nodes.reconnect('the credentials were replaced')
    succession.prepared = hasSwitched ? undefined : prepared
  }

  #checkSuccessor({ self }: Core, identity: Identity): void {
    const next = claimOf(identity)
    if (self.succeeds(next.key))
      throw new Error('its identity key was replaced; deploy the current file before the program restarts')
    // A thief may have switched to the prepared key, so a successor of the file's own key counts too.
    if (next.name !== self.name || !(next.succeeds(self.key) || next.succeeds(hex(this.#identity.publicKey))))
      throw new Error('its identity key does not succeed the present one; to use it, restart the program')
  }
}
