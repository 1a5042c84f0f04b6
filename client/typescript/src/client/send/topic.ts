// One message for every mailbox that matches a topic. Nodes can omit a subscriber, but they cannot add one.
import { isPattern } from '../../wire/index.js'
import { retry } from '../conn/retry.js'
import type { Core } from '../core.js'
import { badPattern, isCode, SealMQError, shellWord, usual } from '../error.js'
import { Lapsed, Unsigned } from '../org/directory.js'
import { warnRarely } from '../warnings.js'
import { type Body, type Draft, draft, type SendOptions, type Sent } from './draft.js'
import { Fanout, FanoutError, type FanoutResult } from './fanout.js'
import { fetchSubscribers, type Subscribers } from './listing.js'

export interface PublishOptions extends Omit<SendOptions, 'owner'> {
  /** Owners that must not be skipped. If one lacks a signed name, or a title for a matching mailbox, its copy fails. */
  allowOwners?: readonly string[]
  /**
   * Counts every mailbox that would be skipped as a recipient that has failed. Without it, that applies only to a
   * subscriber whose title or signed name has expired, or is for another key.
   */
  requireAll?: boolean
}

/** The result of `publish`. Both lists are sorted by mailbox. */
export interface Published {
  /** One result for each subscriber. */
  recipients: FanoutResult[]
  /**
   * The matching mailboxes that were sent nothing, because their owner has no signed title for them or because they
   * were deleted meanwhile. `error` says which.
   */
  skipped: FanoutResult[]
}

/** The error of a `publish` that has failed for at least one subscriber. `results` has all subscribers. */
export class PublishError extends FanoutError {
  readonly skipped: FanoutResult[]

  constructor({ recipients, skipped }: Published, first: SealMQError) {
    super(recipients, first)
    this.skipped = skipped
  }
}

type Send = (mailbox: string, draft: Draft) => Promise<Sent>

export async function publish(
  core: Core,
  send: Send,
  topic: string,
  body: Body,
  o: PublishOptions,
  traceHeaders?: Record<string, string>,
) {
  const [allowed, options] = splitOptions(o)
  const message = draft(core.nodes, body, options, traceHeaders)
  if (typeof topic !== 'string' || !isPattern(topic)) throw badPattern()
  const subscribers = await listSubscribers(core, topic, message)
  const results = await new Fanout([...subscribers.keys()], message).results(async (mailbox, part) => {
    // A mailbox that will be skipped anyway is skipped before its keys are fetched and pinned.
    const { id: listedId, owner: listed } = subscribers.get(mailbox) ?? { owner: '' }
    if (listed !== core.nodes.hello.principal && !allowed.has(listed) && !core.directory.knowsTitle(listed, mailbox))
      await ask(core, message, () => core.directory.checkSubscriber(listed, mailbox))
    part.listedId = listedId
    part.admit = (owner) => core.directory.checkOwner(owner, mailbox) // A session can outlast its title.
    return send(mailbox, part)
  })
  for (const { mailbox, error } of results) {
    if (!error || !isLeftOut(error)) continue
    const warning = () => new SealMQError(error.code, `the subscriber ${mailbox} got no copy: ${error.detail}`, error)
    warnRarely(core, `skipped ${mailbox}`, warning)
  }
  return published(results, allowed, o.requireAll)
}

function splitOptions(o: PublishOptions): [allowed: Set<string>, options: SendOptions] {
  if (typeof o !== 'object' || !o) throw usual('bad_request', 'options must be an object')
  const { allowOwners = [], requireAll = false, ...options } = o
  if (typeof requireAll !== 'boolean') throw usual('bad_request', 'the option requireAll must be true or false')
  if ((options as SendOptions).owner !== undefined)
    throw usual('bad_request', 'a topic can have many owners: use the option allowOwners, not owner')
  if (!Array.isArray(allowOwners) || !allowOwners.every((name) => typeof name === 'string' && name))
    throw usual('bad_request', 'the option allowOwners must be an array of names')
  return [new Set(allowOwners), options]
}

/** Retries a question for as long as the message may take. */
const ask = <T>({ life }: Core, { signal, deadline }: Draft, attempt: () => Promise<T>): Promise<T> =>
  retry(life, { signal, timeout: Math.max(deadline - performance.now(), 0) }, 'asks', attempt)

/** Concurrent calls share listings, but each takes only one that began after it did, so that it misses no mailbox. */
async function listSubscribers(core: Core, topic: string, message: Draft): Promise<Subscribers> {
  const list = () => core.listings.runFresh(topic, () => fetchSubscribers(core.routes, topic))
  const subscribers = await ask(core, message, list)
  if (subscribers.size) return subscribers
  const hint = /[*>]/.test(topic)
    ? 'A service subscribes by creating a mailbox that matches the topic: sealmq mailbox create NAME. If there is ' +
      'one, the publisher lacks a grant. Then ask an operator to run: ' +
      `sealmq grant add ${shellWord(core.nodes.hello.principal)} send ${shellWord(topic)}`
    : 'A topic without a wildcard matches only the mailbox of that name. To reach the mailboxes below it, ' +
      `publish to ${shellWord(`${topic}.>`)}`
  throw new SealMQError('not_found', 'the topic has no subscriber: no mailbox that you may send to matches it', {
    hint,
  })
}

const isLeftOut = (error: unknown): boolean => error instanceof Unsigned || isCode(error, 'not_found')

function published(results: FanoutResult[], allowed: Set<string>, requireAll = false): Published {
  const mustFail = (e: unknown) => e instanceof Lapsed || (e instanceof Unsigned && allowed.has(e.subject))
  const isSkipped = ({ error }: FanoutResult) => !requireAll && isLeftOut(error) && !mustFail(error)
  const all = { recipients: results.filter((r) => !isSkipped(r)), skipped: results.filter(isSkipped) }
  const first = (all.recipients.length ? all.recipients : all.skipped).find((r) => r.error)?.error
  if (!first) return all
  if (all.recipients.length) throw new PublishError(all, first)
  const detail = [`all ${all.skipped.length} matching mailboxes were skipped`, first.detail].filter(Boolean).join(': ')
  throw new SealMQError(first.code, detail, { ...first, cause: first.cause })
}
