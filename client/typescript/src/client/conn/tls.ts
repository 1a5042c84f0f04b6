// The client's whole TLS policy, and what its failures mean.
import { isIP } from 'node:net'
import { connect, type TLSSocket } from 'node:tls'
import { HINTS, SealMQError, unreachable } from '../error.js'
import { ADDRESS } from '../files/context.js'
import { errno } from '../files/disk.js'
import type { Credentials } from './credentials.js'
import type { Attempt } from './steps.js'

export type Protocol = 'sealmq/1' | 'sealmq-renewal/1'

/** Checks the authority only. Host names mean nothing: ask `provedNode` before anything is written. */
export function dial(attempt: Attempt, protocol: Protocol, credentials: Credentials): TLSSocket {
  const { address } = attempt
  const [, v6, host, port] = ADDRESS.exec(address) ?? []
  if (!(Number(port) < 65_536)) throw unreachable(`${address} is not a valid address`)
  if (!isIP(v6 ?? host)) attempt.step = 'lookup'
  return connect({
    host: v6 ?? host,
    port: Number(port),
    secureContext: credentials.secure,
    ALPNProtocols: [protocol],
    rejectUnauthorized: true, // whatever NODE_TLS_REJECT_UNAUTHORIZED says
    checkServerIdentity: () => undefined,
  }).setNoDelay()
}

/** The node of the cluster that the other side's certificate names, if it names one. */
export function provedNode(socket: TLSSocket, cluster: string): string | undefined {
  // Node escapes commas within a name.
  const uris = (socket.getPeerX509Certificate()?.subjectAltName ?? '').split(', ').filter((s) => s.startsWith('URI:'))
  const prefix = `URI:spiffe://client.${cluster}/node/`
  return uris.length === 1 && uris[0].startsWith(prefix) ? uris[0].slice(prefix.length) : undefined
}

/** What is at an address has not proved to be the node. Other nodes may be all right. */
export class NotTheNode extends SealMQError {
  constructor(node: string, cause: unknown) {
    const hint =
      "Check the context's addresses, cluster and ca, and this host's clock. " +
      'After a change of CAs, a credentials file needs: sealmq service update FILE'
    super('unauthenticated', `the server could not be authenticated as node ${node}`, { cause, hint })
  }
}

/** Explains a socket's error if one side has refused the other. */
export function refusalIn(e: Error, socket: TLSSocket, node: string, credentials: Credentials) {
  if (socket.authorizationError) return new NotTheNode(node, e)
  if (!/ALERT_.*(CERTIFICATE|UNKNOWN_CA)/.test(errno(e))) return undefined
  if (credentials.ends > Date.now()) {
    return new SealMQError('unauthenticated', `node ${node} rejected the client's certificate`, {
      hint: HINTS.unauthenticated,
    })
  }
  const day = new Date(credentials.ends).toISOString().slice(0, 10)
  const hint =
    "On the host that has the cluster's CA, run: sealmq renew. " +
    "If that date is in the future, correct this host's clock"
  return new SealMQError('unauthenticated', `the client's certificate expired on ${day}`, { hint })
}
