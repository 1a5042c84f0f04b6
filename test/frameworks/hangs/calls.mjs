import { once } from 'node:events'
import { connect } from 'node:net'

/** Waits for the partner's answer. The call ends with the signal, if there is one. */
export async function callPartner(message, signal) {
  const call = connect({ host: '127.0.0.1', port: Number(process.env.PARTNER), signal })
  call.write(`${process.pid} ${message.headers.job}\n`)
  await once(call, 'data')
  await new Promise((resolve) => call.end('done\n', resolve))
}
