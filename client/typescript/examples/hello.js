// Sends a message and receives it. Start `sealmq dev` first.
import { connect } from 'sealmq'

const client = await connect()
await client.ensureMailbox('greetings')
await client.send('greetings', 'hello', { headers: { language: 'en' } })

for await (const message of client.subscribe('greetings')) {
  console.log(`${message.sender} says ${message.text()}`)
  await message.ack()
  break
}
await client.close()
