// What the nodes say about the subscribers of a topic.
import { CRITICAL, matches, OPTION } from '../../wire/index.js'
import type { Routes } from '../conn/routes.js'
import { SealMQError } from '../error.js'
import { MAILBOXES_MAX } from './fanout.js'

const PAGE = 1024

/** The mailboxes that match a topic according to the nodes, sorted by name. Calls share it. */
export type Subscribers = ReadonlyMap<string, { id: Buffer; owner: string }>

/** Asks a node for all pages of a topic's mailboxes. It does not repeat a request that has failed. */
export async function fetchSubscribers(routes: Routes, topic: string): Promise<Subscribers> {
  const found = new Map<string, { id: Buffer; owner: string }>()
  const options = [{ tag: OPTION.mailbox_list.topic | CRITICAL, value: Buffer.from(topic) }]
  const list = { prefix: topic.split(/[*>]/)[0], after: '', limit: PAGE, group: 0, options }
  for (;;) {
    const page = await routes.ask({ slot: 0 }, 'mailbox_list', list)
    // A title is for a mailbox, so a node must not be able to bring in a mailbox of another topic.
    for (const { name, id, owner } of page.items)
      if (matches(topic, name) && !found.has(name)) found.set(name, { id, owner })
    if (found.size > MAILBOXES_MAX) {
      const hint = 'Publish to narrower patterns, one after another'
      throw new SealMQError('too_large', `more than ${MAILBOXES_MAX} mailboxes match the topic`, { hint })
    }
    if (page.next <= list.after) return new Map([...found].sort(([a], [b]) => (a < b ? -1 : 1)))
    list.after = page.next
  }
}
