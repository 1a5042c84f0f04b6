// The worker of TestKills. It consumes the queues whose URLs are its arguments, and prints "handled BODY" before it
// deletes a message. With HANG set, it never finishes a batch with the body "hang".
import { writeSync } from 'node:fs'
import { Consumer } from 'sqs-consumer'
import { sqs } from './sidecar.js'

// The write is synchronous, so that a kill cannot lose the record of a message that was deleted.
const record = (event, message) => writeSync(1, `${event} ${message.Body}\n`)

async function handleMessageBatch(messages) {
  const hang = messages.find((message) => message.Body === 'hang')
  if (hang && process.env.HANG) {
    record('holding', hang)
    await new Promise(() => {})
  }
  for (const message of messages) record('handled', message)
  return messages
}

for (const queueUrl of process.argv.slice(2)) {
  const consumer = Consumer.create({
    sqs,
    queueUrl,
    handleMessageBatch,
    batchSize: 10,
    pollingWaitTimeMs: 10, // Without a pause, the consumer would spin while the sidecar is down.
    suppressFifoWarning: true,
  })
  consumer.on('error', (error) => console.error(error.message))
  consumer.start()
}
