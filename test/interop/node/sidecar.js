// What the JavaScript clients share: an SQS client of the sidecar that the environment names, and the test bodies.
import { SQS } from '@aws-sdk/client-sqs'

export const name = process.env.SIDECAR_NAME
export const greeting = 'Grüße, 世界 🦭 <&> "quoted"\\\r\n\t'
export const blob = Buffer.from('\x00\xff\xfe\x80binary', 'latin1')

/** Returns a client that does not retry, so that every error is seen. It verifies the checksums of bodies. */
export function connect(secretAccessKey = process.env.SIDECAR_TOKEN) {
  if (!process.env.SIDECAR_URL) throw new Error('SIDECAR_URL is not set: run make interop')
  return new SQS({
    endpoint: process.env.SIDECAR_URL,
    region: 'us-east-1',
    credentials: { accessKeyId: name, secretAccessKey },
    maxAttempts: 1,
  })
}

export const sqs = connect()

export const text = (StringValue) => ({ DataType: 'String', StringValue })

export const create = async (QueueName, Attributes) => (await sqs.createQueue({ QueueName, Attributes })).QueueUrl

/** Sends the greeting to the Go client, which then sends the greeting and the blob to the queue "inbox". */
export async function greetGoClient() {
  const { QueueUrl } = await sqs.getQueueUrl({ QueueName: `go.${name}` })
  await sqs.sendMessage({ QueueUrl, MessageBody: greeting, MessageAttributes: { lang: text(name) } })
}
