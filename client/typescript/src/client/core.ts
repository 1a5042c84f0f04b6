import type { Identity } from '../envelope/index.js'
import type { Nodes } from './conn/nodes.js'
import type { Routes } from './conn/routes.js'
import type { Emit } from './events.js'
import type { Keys } from './keys/store.js'
import type { Directory } from './org/directory.js'
import type { Claim } from './pins/names.js'
import type { Expected } from './pins/admission.js'
import type { PinStore } from './pins/store.js'
import type { Recent } from './recent.js'
import type { Subscribers } from './send/listing.js'
import type { Succession } from './succession.js'
import type { Tracer } from './tracer.js'
import type { Flights } from './wait.js'

/** What all parts of one client share. */
export interface Core {
  /** Aborted when the client has ended. */
  life: AbortSignal
  emit: Emit
  nodes: Nodes
  routes: Routes
  identity: Identity
  /** The claim of `identity`. */
  self: Claim
  pins: PinStore
  directory: Directory
  /** A client without files and without a storage has none. */
  keyStore?: Keys
  /** Reads the credentials file again, if the client follows one. That can replace `identity` and `self`. */
  reload?: () => Promise<void>
  /** Only a client with a credentials file or its text has one. */
  succession?: Succession
  /** Returns the identity with a former key, if the client has saved it. */
  openFormer(key: string): Promise<Identity | undefined>
  /** Returns what `openFormer` takes for each saved key: at least the first 16 digits. */
  listFormer(): string[]
  /** Who was first to name a mailbox for answers. */
  askers: Recent<Expected>
  /** The listings that are under way, by topic. */
  listings: Flights<Subscribers>
  tracer?: Tracer
}
