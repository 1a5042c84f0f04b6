// Checks what the migration guide says about configured queue URLs. A sidecar runs this program.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { SQS } from '@aws-sdk/client-sqs'

// This server stands for Amazon, whose host is in the URL that the application had before.
let strayed = 0
const former = createServer((_, answer) => {
  strayed++
  answer.writeHead(400, { connection: 'close' }).end('{}')
}).listen(0, '127.0.0.1')
await once(former, 'listening')
const formerUrl = `http://127.0.0.1:${former.address().port}/123456789012/invoices`

const send = (client, QueueUrl) => client.sendMessage({ QueueUrl, MessageBody: 'order 17' })
const unchanged = new SQS({ maxAttempts: 1 })
const warnings = []
console.warn = (warning) => warnings.push(warning)
await send(unchanged, 'invoices')
assert.equal(warnings.length, 1, 'the SDK now takes a bare name, so the guide is out of date')
await send(unchanged, (await unchanged.getQueueUrl({ QueueName: 'invoices' })).QueueUrl)
await send(new SQS({ endpoint: process.env.AWS_ENDPOINT_URL_SQS }), formerUrl)
assert.equal(strayed, 0)

await assert.rejects(send(unchanged, formerUrl))
assert.equal(strayed, 1, 'the SDK now prefers the variable to a queue URL, so the guide is out of date')
former.close()
