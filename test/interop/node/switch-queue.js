// Takes one step of the migration guide's "Switch a queue". It must print nothing. A sidecar runs this program.
import assert from 'node:assert/strict'
import { SQS } from '@aws-sdk/client-sqs'

const sqs = new SQS()
const step = process.argv[2]
if (step === 'create') {
  await sqs.listQueues()
  const dead = await sqs.createQueue({ QueueName: 'invoices-dead' })
  const { Attributes } = await sqs.getQueueAttributes({ QueueUrl: dead.QueueUrl, AttributeNames: ['QueueArn'] })
  const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: Attributes.QueueArn, maxReceiveCount: 5 })
  await sqs.createQueue({ QueueName: 'invoices', Attributes: { RedrivePolicy } })
}
const { QueueUrl } = await sqs.getQueueUrl({ QueueName: 'invoices' })
assert.equal(new URL(QueueUrl).hostname, '127.0.0.1')
if (step === 'send') {
  await sqs.listQueues()
  await sqs.sendMessage({ QueueUrl, MessageBody: 'order 17' })
}
if (step === 'receive') {
  const [message] = (await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 20 })).Messages
  assert.equal(message.Body, 'order 17')
  await sqs.deleteMessage({ QueueUrl, ReceiptHandle: message.ReceiptHandle })
}
