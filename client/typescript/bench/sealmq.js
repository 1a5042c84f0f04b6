// Three nodes as `sealmq init` configures them, with TLS, sealing and an fsync before each confirmation.
import { connect } from '../dist/client/index.js'
import { Cluster } from '../test/cluster.js'

/** Returns the path of the context. */
export async function startServers() {
  const cluster = await Cluster.start(3)
  for (const name of ['sender', 'owner']) await cluster.identity(name)
  await cluster.go('--as owner mailbox create rates --set opens=large')
  return cluster.context
}

export async function sender(context) {
  const client = await connect({ context, as: 'sender' })
  return (body) => client.send('rates', body)
}

export async function receiver(context, handle) {
  const client = await connect({ context, as: 'owner' })
  await client.work('rates', (m) => handle(m.body))
}
