// A program that needs zstd, which the client loads on first use.
import { connect } from 'sealmq'

async function main() {
  const client = await connect()
  await client.send('bundled', 'again '.repeat(1000), { compress: true })
  const { bytes } = await client.showMailbox('bundled')
  const [message] = await client.receive('bundled')
  console.log(bytes < 1000 ? 'compressed' : 'plain', message.size)
  await message.ack()
  await client.close()
}
main()
