// The webhook of TestStandardWebhooks. Its input is JSON with the sidecar's URL, its token and the signing secret. Any
// failed check ends the process.
import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import { buffer, json } from 'node:stream/consumers'
import { Webhook, WebhookVerificationError } from 'standardwebhooks'

const settings = json(process.stdin)

const server = createServer(async (request, response) => {
  const { url, token, secret } = await settings
  const payload = await buffer(request)
  const webhook = new Webhook(secret)
  const message = webhook.verify(payload, request.headers)
  const altered = payload.toString().replace('"sender":"go"', '"sender":"admin"')
  assert.throws(() => webhook.verify(altered, request.headers), WebhookVerificationError)

  const body = Buffer.from(message.body, 'base64')
  if (body.toString() === 'flaky' && message.attempt === 1) {
    response.writeHead(500).end()
    return
  }
  const reply = await fetch(`${url}/v1/messages/${message.handle}/reply`, {
    method: 'POST',
    headers: {
      Authorization: `Bearer ${token}`,
      'Sealmq-Header': `sender=${message.sender}, attempt=${message.attempt}`,
    },
    body,
  })
  assert.equal(reply.status, 200, await reply.text())
  response.writeHead(204).end()
})
server.listen(0, '127.0.0.1', () => console.log(`listening at http://127.0.0.1:${server.address().port}/hook`))
