// Automatic headers. Their values often come from strangers, who must not be able to make a send fail.
import { type Content, formatHeaders } from '../../envelope/content.js'

type Headers = Record<string, string>

/**
 * Adds the headers of a span to a message. Leaves out those that the sender has set, and those that a message cannot
 * have. The parent has the first claim to the room, and then the shortest value. A state goes only with its own parent.
 */
export function propagate(content: Content, automatic: Headers = {}): void {
  const rank = (name: string) => (name === 'traceparent' ? -1 : Buffer.byteLength(String(automatic[name])))
  const names = Object.keys(automatic).sort()
  for (const name of names.sort((a, b) => rank(a) - rank(b))) {
    const own = content.headers ?? {}
    if (Object.hasOwn(own, name) || (name === 'tracestate' && own.traceparent !== automatic.traceparent)) continue
    const more = { ...own, [name]: automatic[name] }
    if (areValid(more)) content.headers = more
  }
}

function areValid(headers: Headers): boolean {
  try {
    formatHeaders(headers)
    return true
  } catch {
    return false
  }
}
