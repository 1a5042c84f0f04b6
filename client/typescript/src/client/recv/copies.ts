// A sidecar seals an SQS message again when it moves it to another queue, and names the first sender in a header. That
// header can be in the second line of a wrapper; see docs/reference/formats.md.
import type { Content } from '../../envelope/index.js'

const FIRST_SENDER = 'sqs:sender'
const WRAPPER_TYPE = 'application/vnd.sealmq.sqs'

export const firstSenderOf = ({ contentType, body, headers }: Content): string | undefined =>
  (contentType === WRAPPER_TYPE && wrappedSenderOf(body)) || headers?.[FIRST_SENDER]

function wrappedSenderOf(body: Buffer): string | undefined {
  const start = body.indexOf('\n') + 1
  try {
    const sender = JSON.parse(body.toString('utf8', start, body.indexOf('\n', start)))[FIRST_SENDER]
    return typeof sender === 'string' ? sender : undefined
  } catch {
    return undefined // No sidecar has made this wrapper.
  }
}
