// The second process of rate.js. It acknowledges messages, and reports to its parent how many it has received.
import { once } from 'node:events'
import { watchTurns } from './turns.js'

process.on('disconnect', () => process.exit())
const [{ servers, body }] = await once(process, 'message')
const expected = Buffer.from(body, 'hex')
process.once('message', () => {
  const turns = watchTurns()
  process.once('message', () => process.send(turns()))
})

let received = 0
function report() {
  process.send({ received })
  received = 0
}
const { receiver } = await import(`./${process.argv[2]}.js`)
await receiver(servers, (bytes) => {
  if (!expected.equals(bytes)) process.exit(1)
  if (received++ === 0) setImmediate(report)
})
