// Lets the conformance suite operate this client. See client/conformance/README.md.
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { connect, FanoutError, SealMQError } from 'sealmq'

/** The options of the running operation. The runner has the time limit, unless the request has a timeout. */
let patient
const held = []
let client
let lastSource

async function each(items, convert) {
  const all = []
  for await (const item of items) all.push(convert(item))
  return all
}

const withoutFiles = ({ cluster, ca, nodes, identity, certificate, key }) => ({
  cluster: { id: cluster, ca, nodes },
  credentials: { identity: Buffer.from(identity, 'base64'), certificate, key },
})

const settingsOf = ({ keys_last, ...settings } = {}) => ({ ...settings, keysLast: keys_last })

const sendOptions = (r) => ({
  ...patient,
  key: r.key,
  step: r.step === undefined ? undefined : [r.origin ?? held[r.ref], r.step],
  orderKey: r.order_key,
  priority: r.priority,
  delay: r.delay,
  ttl: r.ttl,
  compress: r.compress,
  headers: r.headers,
  contentType: r.content_type,
  replyTo: r.reply_to,
  correlation: r.correlation && Buffer.from(r.correlation, 'hex'),
  receiptTo: r.receipt_to,
})

async function* breakAfter(body) {
  yield body
  throw new Error('the stream broke')
}

const sources = { once: (body) => Readable.from([body]), sized: (body) => body, broken: breakAfter }

function sourceOf({ source = 'once', body }) {
  if (source !== 'used') lastSource = sources[source](body)
  return lastSource
}

const describeSent = ({ id, duplicate, differs = false }) => ({ id, duplicate, differs })

const recipients = (results) =>
  results.map(({ mailbox, error, shared }) => ({ mailbox, code: error?.code ?? 'ok', shared }))

async function describe(m) {
  const { mailbox, id, sender, trust, signed, attempt, priority, large, headers } = m
  return {
    ...{ ref: `${held.push(m) - 1}`, seq: `${m.seq}`, body: (await buffer(m.stream(patient))).toString('base64') },
    ...{ mailbox, id, sender, trust, signed, attempt, priority, large, headers },
    ...{ failures: m.failures, last_try: m.lastTry, inbox_key: m.inboxKey, step_origin: m.stepOrigin },
    ...{ content_type: m.contentType, reply_to: m.replyTo, correlation: m.correlation?.toString('hex') },
  }
}

const stored = (s) => ({
  ...{ seq: `${s.seq}`, state: s.state, failures: s.failures, ttl: s.expires - s.storedAt },
  ...{ body: s.message?.body.toString('base64'), last_error: s.lastError?.text },
  ...{ sender: s.message?.sender, mailbox: s.message?.mailbox, reply_to: s.message?.replyTo },
  inbox_key: s.message?.inboxKey,
})

const operations = {
  hello: () => ({ name: 'Node.js', lacks: ['per_key', 'labels', 'resume'] }),
  async connect(r) {
    await client?.close()
    client = await connect({
      ...(r.credentials ? withoutFiles(r.credentials) : { context: r.context, as: r.as }),
      lazy: r.lazy,
      timeout: r.timeout,
    })
    client.on('failed', () => {}) // the suite makes handlers fail
  },
  disconnect: () => client.close({ timeout: 100 }),
  health: () => client.health(),

  ensure: ({ mailbox, settings, signed }) =>
    client.ensureMailbox(mailbox, { settings: settingsOf(settings), signed, ...patient }),
  set: ({ mailbox, settings }) => client.setMailbox(mailbox, settingsOf(settings), patient),
  async show({ mailbox }) {
    const { owner, settings, ...info } = await client.showMailbox(mailbox, patient)
    const counts = ['ready', 'leased', 'delayed', 'dead', 'bytes'].map((name) => [name, Number(info[name])])
    return { owner, lease: settings.lease, ...Object.fromEntries(counts) }
  },
  list: ({ mailbox }) => each(client.mailboxes(mailbox, patient), (box) => box.name),
  purge: async ({ mailbox, states }) => ({
    removed: Number((await client.purgeMailbox(mailbox, { states, ...patient })).removed),
  }),
  delete: ({ mailbox }) => client.deleteMailbox(mailbox, patient),
  delete_messages: ({ mailbox, seq, leased }) => client.deleteMessages(mailbox, [seq], { leased, ...patient }),
  renew_keys: async ({ mailbox }) => (await client.renewKeys(mailbox, patient)).map((r) => r.error ?? r.mailbox),

  send: (r) =>
    r.stream
      ? client.sendStream(r.mailbox, sourceOf(r), sendOptions(r)).then(describeSent)
      : client.send(r.mailbox, r.body, sendOptions(r)).then(describeSent),
  fanout: (r) =>
    client
      .fanout(r.mailboxes, r.body, sendOptions(r))
      .then(recipients, (e) => (e instanceof FanoutError ? recipients(e.results) : Promise.reject(e))),
  async publish(r) {
    const published = await client.publish(r.mailbox, r.body, { ...sendOptions(r), allowOwners: r.owners })
    return { recipients: recipients(published.recipients), skipped: recipients(published.skipped) }
  },
  request: async (r) => describe(await client.request(r.mailbox, r.body, sendOptions(r))),

  async receive({ mailbox, count = 0, lease }) {
    const [all, options] = [[], { lease, large: true, signal: patient.signal }]
    if (/[*>]/.test(mailbox)) {
      for await (const m of client.subscribe(mailbox, { ...options, credit: count }))
        if (all.push(await describe(m)) === count) return all
    }
    do {
      const wanted = count ? { max: count - all.length, wait: Infinity } : patient
      for (const m of await client.receive(mailbox, { ...options, ...wanted })) all.push(await describe(m))
    } while (all.length < count)
    return all
  },
  async work({ mailbox, count, reason, kind, delay, time_limit: timeLimit }) {
    const [all, stop] = [[], new AbortController()]
    patient.signal.addEventListener('abort', () => stop.abort())
    const handler = async (m) => {
      if (all.push(await describe(m)) === count) stop.abort()
      if (timeLimit && !m.signal.aborted) await new Promise((resolve) => m.signal.addEventListener('abort', resolve))
      if (kind) await operations.nack({ ref: all.at(-1).ref, kind, delay, reason }).catch(() => {})
      else if (reason && m.attempt === 1) throw new Error(reason)
    }
    await client.work(mailbox, handler, { signal: stop.signal, timeLimit })
    return all
  },
  async receipt({ mailbox, body }) {
    const [receipt] = await client.receiveReceipts(mailbox, { wait: Infinity })
    const [verified] = await Promise.allSettled([receipt.proof?.verifyBody(body) ?? Promise.reject()])
    await receipt.ack()
    return { ...receipt, body_matches: verified.status === 'fulfilled', signer: receipt.proof?.recipient ?? '' }
  },
  ack: ({ ref }) => held[ref].ack(),
  nack({ ref, kind, delay, reason }) {
    if (kind === 'retry' || kind === 'release') return held[ref][kind]({ delay })
    return held[ref].reject({ delay: delay ?? 0, cause: reason, final: kind === 'final' })
  },
  extend: ({ ref, lease }) => held[ref].extend(lease),
  reply: ({ ref, body, step }) =>
    held[ref].reply(body, { ...patient, step: step && [held[ref], step] }).then(describeSent),

  peek: ({ mailbox, states }) => each(client.peek(mailbox, { states, ...patient }), stored),
  replay: ({ mailbox, seq }) => each(client.replay(mailbox, { from: seq, ...patient }), stored),
  dead: ({ mailbox }) => each(client.deadLetters(mailbox, patient), (m) => m),
  requeue: ({ mailbox, seq }) => client.requeue(mailbox, [seq], patient),
  scheduled: ({ mailbox }) => each(client.scheduled(mailbox, patient), (m) => m),
  cancel: async ({ mailbox, seq, id }) => ({
    messages: await (id ? client.cancelSent(mailbox, [id], patient) : client.cancelScheduled(mailbox, [seq], patient)),
  }),
  last_restore() {
    const last = client.lastRestore
    const point = last?.recoveryPoint && `${Math.floor(last.recoveryPoint / 1000)}`
    return { ...last?.toJSON(), restored: last !== undefined, recovery_point: point }
  },
}

async function answer({ op, body, ...request }) {
  const late = new AbortController()
  const timer = request.timeout && setTimeout(() => late.abort(), request.timeout)
  patient = { timeout: Infinity, signal: late.signal }
  try {
    const running = operations[op]({ ...request, body: Buffer.from(body ?? '', 'base64') })
    // An ack takes no signal. A connect has its own limit, and must not finish during a later operation.
    const ended = once(late.signal, 'abort').then(() => (op === 'connect' ? running : late.signal.throwIfAborted()))
    return { result: await Promise.race([running, ended]) }
  } catch (e) {
    const { code, outcome, retryable, hint } = e instanceof SealMQError ? e : { code: 'driver' }
    return { error: { code, outcome, retryable, hint, detail: e.message } }
  } finally {
    clearTimeout(timer)
  }
}

for await (const line of createInterface({ input: process.stdin }))
  console.log(JSON.stringify(await answer(JSON.parse(line))))
await client?.close()
