// The second process of topic.js: subscribers.js DIR MAILBOX... Each mailbox has a credentials file of its name in DIR.
// Its parent sends the number of all copies so far, and gets an answer when so many have arrived.
import { join } from 'node:path'
import { connect } from '../dist/client/index.js'

const [dir, ...mailboxes] = process.argv.slice(2)
let [received, awaited] = [0, Infinity]

function answerIfComplete() {
  if (received < awaited) return
  awaited = Infinity
  process.send(received)
}

process.on('disconnect', () => process.exit())
process.on('message', (sent) => {
  awaited = sent
  answerIfComplete()
})
for (const mailbox of mailboxes) {
  const client = await connect(join(dir, mailbox))
  await client.ensureMailbox(mailbox)
  void client.work(mailbox, () => {
    received++
    answerIfComplete()
  })
}
process.send(received)
