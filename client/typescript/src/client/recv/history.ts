import { Reader } from '../../internal/bytes.js'
import { type DeliverItem, OPTION, option } from '../../wire/index.js'

/** What the nodes say about the earlier deliveries of a message. */
export interface History {
  failures: number
  lastTry: boolean
  afterGap: boolean
  /** How a suspected poison message is kept apart from others, or 0. */
  stage: number
}

/** Nodes omit the empty history of a first delivery. */
export function historyOf(item: DeliverItem): History | undefined {
  const history = option(item.options, OPTION.deliver_item.history)
  if (!history) return undefined
  try {
    const r = new Reader(history)
    const failures = Number(r.varint())
    const flags = r.u8()
    return { failures, lastTry: (flags & 2) !== 0, afterGap: (flags & 16) !== 0, stage: (flags >> 2) & 3 }
  } catch {
    return undefined
  }
}
