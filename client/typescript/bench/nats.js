// Three NATS servers with a work queue of three replicas and `sync_interval: always`. They have neither TLS nor
// encryption. The server is the version that bench/peers pins.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { jetstream, jetstreamManager } from '@nats-io/jetstream'
import { connect } from '@nats-io/transport-node'
import { range, scratch, source, until } from '../test/cluster.js'

async function freeAddresses(n) {
  const servers = range(n).map(() => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const addresses = servers.map((server) => `127.0.0.1:${server.address().port}`)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return addresses
}

const open = (servers) => connect({ servers, waitOnFirstConnect: true, reconnectTimeWait: 100 })

/** Returns the addresses for clients. */
export async function startServers() {
  const clients = await freeAddresses(6)
  const [routes, dir] = [clients.splice(3), scratch()]
  for (const i of range(3)) {
    const config = {
      server_name: `n${i}`,
      listen: clients[i],
      jetstream: { store_dir: join(dir, `n${i}`), sync_interval: 'always' },
      cluster: { name: 'bench', listen: routes[i], routes: routes.map((route) => `nats://${route}`) },
    }
    writeFileSync(join(dir, `n${i}.conf`), JSON.stringify(config, null, 2))
    const server = spawn(source('bin/test/nats-server'), ['-c', join(dir, `n${i}.conf`)], { stdio: 'ignore', env: {} })
    process.prependListener('exit', () => server.kill('SIGKILL'))
  }
  const connection = await open(clients)
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: 1000 })
  const stream = { name: 'rates', subjects: ['rates'], num_replicas: 3, retention: 'workqueue', storage: 'file' }
  await until(() => manager.streams.add(stream).catch(() => false))
  await connection.close()
  return clients
}

export async function sender(servers) {
  const client = jetstream(await open(servers), { timeout: 60_000 })
  return (body) => client.publish('rates', body)
}

export async function receiver(servers, handle) {
  const connection = await open(servers)
  const manager = await jetstreamManager(connection, { timeout: 60_000 })
  await manager.consumers.add('rates', { durable_name: 'worker', ack_policy: 'explicit', max_ack_pending: 8192 })
  const consumer = await jetstream(connection).consumers.get('rates', 'worker')
  const callback = (m) => {
    handle(m.data)
    m.ack()
  }
  await consumer.consume({ max_messages: 2000, callback })
}
