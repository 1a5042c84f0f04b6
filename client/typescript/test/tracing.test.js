import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { after, beforeEach, test } from 'node:test'
import { context, propagation, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'
import { openTelemetry } from 'sealmq/opentelemetry'
import { propagate } from '../dist/client/send/propagation.js'
import { Cluster, next, program, run, source } from './cluster.js'
import { recordInto, registerProvider } from './telemetry.js'

const TRACE = { traceparent: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01', tracestate: 'a=1' }
const [, TRACE_ID, SPAN_ID] = TRACE.traceparent.split('-')
const SECRET = 'hunter2'

const ended = []
registerProvider(recordInto(ended))
beforeEach(() => ended.splice(0))

const cluster = await Cluster.start()
after(() => cluster.end())
const client = await cluster.client('shop', { tracer: openTelemetry() })
const plain = await cluster.client('shop')
for (const name of ['box.a', 'jobs', 'replies', 'go', 'script', 'last', 'env'])
  await client.ensureMailbox(name, { settings: { opens: ['large'] } })

const inTrace = (call) => context.with(propagation.extract(ROOT_CONTEXT, TRACE), call)
const idOf = (span) => span.spanContext().spanId
const parentOf = (span) => span.parentSpanContext?.spanId
const describe = (s) => [SpanKind[s.kind], s.name, s.attributes['error.type']].join(' ').trim()

/** Returns the spans since the last call, in the order of `wanted`, which describes all of them. */
function takeSpans(...wanted) {
  const spans = ended.splice(0)
  assert.deepEqual(spans.map(describe).sort(), wanted.toSorted())
  for (const { attributes, links, events, status } of spans) {
    assert.ok(!JSON.stringify([attributes, links, events, status]).includes(SECRET))
    assert.equal(status.code === SpanStatusCode.ERROR, 'error.type' in attributes)
  }
  return wanted.map((text) => spans.find((span) => describe(span) === text))
}

async function takeMessage(mailbox) {
  const message = await next(client, mailbox, { large: true })
  await message.ack()
  return message
}

function workOnce(mailbox, handler = () => {}, worker = client) {
  const stop = new AbortController()
  const handle = (message) => {
    stop.abort()
    return handler(message)
  }
  return worker.work(mailbox, handle, { signal: stop.signal, grace: Infinity })
}

/** Runs `sealmq work` until the test ends. The script has the program in $0. */
function startScript(t, args, script, variables) {
  const env = { SEALMQ_CONTEXT: cluster.context, ...variables }
  const child = spawn(program, ['--as', 'shop', 'work', ...args, '--', '/bin/sh', '-c', script, program], { env })
  t.after(() => child.kill() && once(child, 'exit'))
}

test('automatic headers follow the same rules as in Go', () => {
  const { adding } = JSON.parse(readFileSync(source('internal/tracecontext/testdata/cases.json')))
  for (const { name, room, own, automatic, added } of adding) {
    const headers = { x: 'x'.repeat(1020 - room), ...own }
    const content = { headers: { ...headers } }
    propagate(content, automatic)
    assert.deepEqual(content.headers, { ...headers, ...added }, name)
  }
})

test('every send has one span, whose context the message carries', async () => {
  const sender = client.sender('box.a')
  for (const [name, send] of [
    ['send box.a', () => client.send('box.a', Buffer.alloc(1 << 20))],
    ['send box.a', () => sender.write(SECRET).then(() => sender.flush())],
    ['send box.a', () => client.sendStream('box.a', Readable.from([SECRET]))],
    ['send box.a', () => client.sendStream('box.a', Readable.from([Buffer.alloc((1 << 20) + 1)]))],
    ['send', () => client.fanout(['box.a'], SECRET)],
    ['publish box.*', () => client.publish('box.*', SECRET)],
  ]) {
    await inTrace(send)
    const { id, headers } = await takeMessage('box.a')
    const [sent, received] = takeSpans(`PRODUCER ${name}`, 'CLIENT receive box.a', 'CLIENT ack box.a')
    assert.deepEqual(headers, { ...TRACE, traceparent: `00-${TRACE_ID}-${idOf(sent)}-01` })
    assert.equal(parentOf(sent), SPAN_ID)
    assert.equal(received.links[0].context.spanId, idOf(sent))
    assert.equal(sent.attributes['messaging.message.id'], name === 'send box.a' ? id : undefined)
  }
  await client.receive('box.a')
  await assert.rejects(client.send('missing', SECRET))
  await assert.rejects(sender.write(SECRET, { headers: 'wrong' }))
  await assert.rejects(client.receive('missing'))
  takeSpans('PRODUCER send missing not_found', 'PRODUCER send box.a bad_request', 'CLIENT receive missing not_found')
})

test("the sender's own trace stays, and another trace makes no second message", async () => {
  const headers = { traceparent: TRACE.traceparent, password: SECRET }
  await inTrace(() => client.send('box.a', SECRET, { key: 'k', headers }))
  assert.ok((await client.send('box.a', SECRET, { key: 'k' })).duplicate)
  for await (const message of client.subscribe('box.a')) {
    assert.deepEqual(message.headers, headers)
    await message.ack()
    break
  }
  takeSpans('CLIENT send box.a', 'PRODUCER send box.a', 'CLIENT receive box.a', 'CLIENT ack box.a')
})

test('a request, its handler and the reply share a trace', async () => {
  await Promise.all([
    workOnce('jobs', (message) => message.reply(SECRET)),
    inTrace(() => client.request('jobs', SECRET, { replyTo: 'replies' })),
  ])
  const spans = takeSpans(
    'PRODUCER send jobs',
    'CONSUMER process jobs',
    'PRODUCER send replies',
    'CLIENT receive replies',
  )
  assert.deepEqual(spans.map(parentOf), [SPAN_ID, idOf(spans[0]), idOf(spans[1]), SPAN_ID])
})

test("a malformed traceparent starts a new trace, and a handler's span has its failure", async () => {
  for (const [failure, handler, ...settling] of [
    ['', () => assert.equal(trace.getActiveSpan().name, 'process jobs')],
    ['', (message) => message.retry({ delay: 3_600_000 }), 'CLIENT nack jobs'],
    [' never_again', (message) => message.reject({ final: true, cause: SECRET }), 'CLIENT nack jobs'],
    [' failed', () => Promise.reject(new Error(SECRET))],
  ]) {
    const { id } = await plain.send('jobs', SECRET, { headers: { traceparent: '00-\0' } })
    await inTrace(() => workOnce('jobs', handler))
    const [span, nack] = takeSpans(`CONSUMER process jobs${failure}`, ...settling)
    if (nack) assert.deepEqual([parentOf(nack), nack.attributes['messaging.operation.type']], [idOf(span), 'settle'])
    const { 'messaging.client.id': clientId, 'server.port': port, ...attributes } = span.attributes
    assert.ok(/.@[0-9a-f]{8}$/.test(clientId) && port > 0)
    assert.equal(parentOf(span), undefined)
    assert.deepEqual(attributes, {
      'server.address': '127.0.0.1',
      'messaging.system': 'sealmq',
      'messaging.operation.name': 'process',
      'messaging.operation.type': 'process',
      'messaging.destination.name': 'jobs',
      'messaging.message.id': id,
      'messaging.sealmq.message.delivery_attempt': 1,
      ...(failure && { 'error.type': failure.trim() }),
    })
  }
})

test('a provider and a propagator replace the global ones, and their errors cost no message', async () => {
  const spans = []
  const propagator = { extract: (given) => given, inject: () => assert.fail('broken') }
  const own = await cluster.client('shop', { tracer: openTelemetry({ tracerProvider: recordInto(spans), propagator }) })
  await own.send('box.a', 'a')
  await workOnce('box.*', undefined, own)
  assert.deepEqual(spans.map(describe), ['CONSUMER process box.*'])
  assert.equal(spans[0].attributes['messaging.destination.template'], 'box.*')
  assert.ok(own.troubles.some((e) => e.message.includes('the tracer has thrown')))
  takeSpans()
  await assert.rejects(cluster.client('shop', { tracer: openTelemetry }), { code: 'bad_request' })
})

test('one trace goes through Node.js, Go, sealmq work, send and publish', async (t) => {
  startScript(t, ['script'], '"$0" --as shop send last a && "$0" --as shop publish "box.*" b')
  await inTrace(() => client.send('go', SECRET))
  const { stdout } = await run(source('bin/test/relay'), [cluster.context, 'shop', 'go', 'script'], { env: {} })
  await workOnce('last')
  await workOnce('box.a')
  const [first, ...lasts] = takeSpans('PRODUCER send go', 'CONSUMER process last', 'CONSUMER process box.a')
  const [, goSend, goParent] = /^send script,(\w+),(\w+)$/m.exec(stdout)
  assert.ok(stdout.includes(`process go,${goParent},${idOf(first)}`), stdout)
  for (const last of lasts) {
    const { traceId, traceState } = last.spanContext()
    assert.deepEqual([traceId, traceState?.serialize(), parentOf(last)], [TRACE_ID, 'a=1', goSend])
  }
})

test("a program and its reply get the message's valid trace, or else that of sealmq work", async (t) => {
  const workers = { traceparent: TRACE.traceparent.replace('4bf9', '1111'), tracestate: 'worker=1' }
  const variables = { TRACEPARENT: workers.traceparent, TRACESTATE: workers.tracestate }
  startScript(t, ['env', '--reply'], 'printf %s "$TRACEPARENT$TRACESTATE"', variables)
  for (const [headers, wanted] of [
    [TRACE, TRACE],
    [{ ...TRACE, tracestate: 'a=\0' }, { traceparent: TRACE.traceparent }],
    [{ ...TRACE, traceparent: '00-\0' }, workers],
  ]) {
    const reply = await client.request('env', '', { replyTo: 'replies', headers, timeout: 300_000 })
    assert.deepEqual([reply.text(), reply.headers], [Object.values(wanted).join(''), wanted])
  }
  const env = { SEALMQ_CONTEXT: cluster.context, TRACEPARENT: 'wrong', TRACESTATE: 'a=1' }
  await run(program, ['--as', 'shop', 'send', 'last', 'a'], { env })
  assert.deepEqual((await takeMessage('last')).headers, {})
})

test('a handler that gives up at a stop has not failed', async () => {
  await plain.ensureMailbox('stopped')
  await plain.send('stopped', '')
  await workOnce('stopped', () => AbortSignal.abort().throwIfAborted())
  assert.deepEqual(ended.filter((s) => s.name === 'process stopped').map(describe), ['CONSUMER process stopped'])
})
