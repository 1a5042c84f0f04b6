// Every message of docs/reference/protocol.md, under the names that it has there. A new one is a row in the table at
// the end.
import { isZero, refuse } from '../internal/bytes.js'
import { CREDIT_BYTES_MAX, CREDIT_MESSAGES_MAX, SEALED_ACCOUNT_MAX } from '../internal/limits.js'
import {
  anySeqs,
  BATCH_MAX,
  deliver,
  sealed,
  init,
  LEASE_MAX,
  runs,
  send,
  sendReply,
  seqs,
  sessionRef,
  SESSIONS_MAX,
} from './batch.js'
import {
  absent,
  area,
  bool,
  bytes,
  type Codec,
  decode,
  encode,
  fixed,
  followed,
  i64,
  id,
  list,
  some,
  mailbox,
  mapped,
  message,
  name,
  node,
  type Option,
  option,
  pattern,
  prefix,
  slot,
  SLOTS,
  struct,
  text,
  token,
  u16,
  u32,
  u64,
  u8,
  type Value,
  varint,
  varint32,
  where,
} from './codec.js'
import { OPTION } from './codes.js'
import { FRAME_BEFORE_IDENTITY, FRAME_MAX } from './frame.js'

export { CREDIT_BYTES_MAX, CREDIT_MESSAGES_MAX }

/** Several fields of one kind. */
const each = <K extends string, T>(codec: Codec<T>, ...names: K[]) =>
  Object.fromEntries(names.map((key) => [key, codec])) as Record<K, Codec<T>>

const nothing = message({})
const group = slot
const limit = varint32(1, 1024)
const leader = struct({ node, address: token() })
const late = list(node)
const record = bytes(0, 65_536)
const inits = list(init, SESSIONS_MAX)
const wait = varint32(0, 60_000)
const leaseLeft = varint32(0, LEASE_MAX)
const leaseAsked = where(leaseLeft, 'range', (v) => v === 0 || v >= 1000)
const creditMessages = varint32(0, CREDIT_MESSAGES_MAX)
const creditBytes = varint32(0, CREDIT_BYTES_MAX)
const epochs = { epoch_low: u32(), epoch_high: u32() }
const withEpochs = <T extends { epoch_low: number; epoch_high: number }>(codec: Codec<T>) =>
  where(codec, 'range', (m) => m.epoch_low <= m.epoch_high)
const receiving = { mailbox, attempt: id, receiver: id, ...epochs, lease_millis: leaseAsked }
const leased = { mailbox, lease: fixed(8), seqs }
const grant = { subject: token(1), actions: u32(1, 255), resource: pattern }

const MAGIC = Buffer.from('SLMQ')
const magic = mapped(
  where(fixed(4), 'magic', (b) => b.equals(MAGIC)),
  () => ({}),
  () => MAGIC,
)
const helloFields = struct({
  min_version: u8(1),
  max_version: u8(1),
  capabilities: u64(),
  cluster: id,
  client: text(),
  options: area({ 1: 4 }),
})
const hello = followed(magic, () => where(helloFields, 'range', (m) => m.min_version <= m.max_version))

const connection = message({
  id: u64(),
  principal: token(1),
  address: text(),
  ...each(text(128), 'client', 'instance'),
  ...each(varint(), 'age_millis', 'subscriptions', 'leases'),
  sources: list(token(), 4),
})

const helloReply = message({
  version: where(u8(), 'version', (v) => v === 1),
  capabilities: u64(),
  limits: struct({
    body_bytes: varint32(0, 1_048_576),
    frame_bytes: varint32(FRAME_BEFORE_IDENTITY, FRAME_MAX),
    batch_items: limit,
    in_flight_requests: varint32(1),
    in_flight_bytes: varint32(1),
    subscriptions: varint32(),
    wait_millis: wait,
    idle_millis: varint32(),
    not_after_max_millis: varint(),
  }),
  cluster: id,
  incarnation: u64(),
  node,
  nonce: fixed(32),
  proofs: u32(),
  time_millis: i64,
  principal: token(),
})

const failure = message({
  code: u16(1),
  min_version: u8(),
  max_version: u8(),
  retry_after_millis: u32(),
  time_minutes: u32(),
  leader,
  detail: text(),
})

const pull = message({ ...receiving, max_messages: limit, max_bytes: varint32(1, CREDIT_BYTES_MAX), wait_millis: wait })
const nack = message({
  ...leased,
  code: u8(1, 7),
  app_code: varint32(),
  delay_millis: leaseLeft,
  detail: bytes(0, 1024),
})

const payload = bytes(0, FRAME_MAX)
const nestedSend = mapped(
  payload,
  (b) => decode(send, b),
  (m) => encode(send, m),
)
const ownPart = (shared: Buffer) =>
  where(nestedSend, 'form', ({ sessions, items }) => {
    const length = items[0] && option(items[0].header.options, OPTION.header.shared)
    return (
      sessions.length === 1 && items.length === 1 && length?.length === 4 && length.readUInt32BE() === shared.length
    )
  })
const fanout = followed(struct({ shared: sealed }), (m) => message({ sends: some(list(ownPart(m.shared), 1000)) }))
const fanoutResult = struct({ duplicate: bool, code: u16(), seq: varint(), retry_after_millis: u32() })

/** A list whose items together count no more than a batch. */
const batchOf = <T>(item: Codec<T>, count: (v: T) => number) =>
  where(list(item), 'limit', (all) => all.reduce((n, v) => n + count(v), 0) <= BATCH_MAX)
const leases = batchOf(struct(leased), (l) => l.seqs.reduce((n, range) => n + range.count, 0))
const patternSubscribe = message({
  group,
  pattern,
  receiver: id,
  resumes: bool,
  lease_millis: leaseAsked,
  workers: varint32(0, 65_534),
})
const patternCredit = message({
  messages: creditMessages,
  bytes: creditBytes,
  keep: creditMessages,
  probe: varint32(),
  joins: list(withEpochs(struct({ id, ...epochs }))),
})
const deliverMany = message({
  returned: creditMessages,
  waiting: varint32(),
  probe: varint32(),
  deliveries: batchOf(deliver, (d) => d.items.length),
})

const mailboxInfo = message({
  name,
  id,
  slot,
  group,
  owner: token(),
  policy: u32(),
  ...each(varint(), 'ready', 'leased', 'parked', 'dead', 'bytes'),
  created_millis: i64,
  oldest_millis: i64,
  next_seq: varint(),
  record_version: varint(),
  lease_millis: varint32(),
  ttl_millis: varint(),
  waiting: list(struct({ epoch: u32(), messages: varint() }), 256),
})

const settings = where(list(struct({ setting: u8(), value: varint() }), 64), 'form', (all) =>
  all.every((s, i) => s.setting > (all[i - 1]?.setting ?? 0)),
)

const ensured = where(
  message({ name, id, settings, signed_life: bytes(0, 255), record: bytes(0, 4096), keyring: bytes(0, 1024) }),
  'form',
  (m) => isZero(m.id) === !m.record.length,
)

const stored = { stored_millis: i64, not_after_minutes: u32() }
const tries = { attempts: varint32(), failures: varint32() }
const dead = message({ seq: varint(), reason: u8(), ...tries, ...stored, bytes: varint32() })
const unfinished = message({ seq: varint(), pieces: varint32(), bytes: varint(), ...stored })
const place = struct({ due_millis: i64, seq: varint() })
const scheduledCancel = where(
  message({ mailbox, seqs: anySeqs, ids: list(id) }),
  'range',
  (m) => m.seqs.length + m.ids.length > 0,
)
const peeked = list(
  struct({ seq: varint(1n), ...stored, due_millis: i64, dead: u8(), ...tries, body: bytes(0, FRAME_MAX) }),
)

const mailboxPurgeReply = message({
  before: varint(),
  ready: varint(),
  leased: varint(),
  delayed: varint(),
  dead: varint(),
  waiting: varint(),
  retained: varint(),
  removed: varint(),
  cursor: bytes(0, 64),
})

const browse = struct({
  mailbox,
  states: varint32(),
  from: varint(),
  since_millis: i64,
  before: varint(),
  complete_from: varint(),
  limit,
  wait_millis: wait,
  bodies: bool,
  continues: bool,
  options: area({ [OPTION.browse.strict]: 'any' }),
})
const browsed = message({
  seq: varint(1n),
  state: u8(),
  ...stored,
  until_millis: varint(),
  ...tries,
  first_failed: varint32(),
  last_failed: varint32(),
  dead: u8(),
  bytes: varint(),
  body: bytes(0, FRAME_MAX),
})
const browseReply = message({
  next: varint(),
  end: varint(),
  oldest: varint(),
  sessions: list(message({ init }), SESSIONS_MAX),
  items: list(browsed),
})

const keyRecordPublish = message({
  mailbox,
  name,
  version: u64(1n),
  previous_hash: fixed(32),
  owner_key: fixed(32),
  record: bytes(1, 65_536),
})

const resolveReply = where(
  message({
    id,
    slot,
    group,
    leader,
    owner: token(),
    policy: u32(),
    lease_millis: u32(),
    ttl_millis: varint(),
    time_millis: i64,
    record_version: u64(),
    record,
  }),
  'form',
  (m) => !m.record_version === !m.record.length,
)

const keyLookup = followed(struct({ by: u8(1, 2) }), ({ by }) =>
  message({
    principal: by === 1 ? token(1) : absent(''),
    identity_key: by === 2 ? fixed(32) : absent<Buffer>(Buffer.alloc(32)),
    group,
    after: prefix,
    limit,
  }),
)

const keyringReply = where(
  message({ version: u64(), keyring: bytes(0, 32_768) }),
  'form',
  (m) => !m.version === !m.keyring.length,
)

const ackReceipts = where(
  message({
    mailbox,
    lease: fixed(8),
    target: mailbox,
    init,
    items: where(list(struct({ seq: varint(1n), body: bytes(0, 8192) }), 128), 'range', (all) => all.length > 0),
  }),
  'form',
  (m) => m.items.every((item, i) => item.seq > (m.items[i - 1]?.seq ?? 0n)),
)

const block = message({ subject: token(1), before_millis: u64(), blocker: token(), created_millis: u64() })

function slotRanges(groups: number) {
  const ranges = mapped(
    list(struct({ last: slot, group: u16(0, groups - 1) }), SLOTS),
    (all) => all.map((range, i) => ({ first: (all[i - 1]?.last ?? -1) + 1, ...range })),
    (all) => all,
  )
  return where(ranges, 'range', (all) => all.at(-1)?.last === SLOTS - 1 && all.every((r) => r.first <= r.last))
}

const slotMapReply = followed(struct({ version: u64(), groups: u16(1, SLOTS) }), ({ groups }) =>
  message({
    ranges: slotRanges(groups),
    nodes: list(message({ node, address: token() })),
    leaders: list(struct({ group, node, term: varint() }), SLOTS),
  }),
)

const clusterStatusReply = message({
  cluster: id,
  incarnation: u64(),
  node,
  time_millis: i64,
  health: u8(),
  can_lose: varint32(),
  nodes: list(message({ node, address: token(), state: u8(), version: text() })),
  groups: list(
    message({
      group,
      leader: node,
      term: varint(),
      commit: varint(),
      applied: list(struct({ node, index: varint() })),
    }),
    SLOTS,
  ),
})

const backupStatusReply = message({
  destination: text(),
  signer: fixed(32),
  ...each(list(text(), 32), 'fingerprints', 'notes'),
  ...each(u64(), 'every_millis', 'rate_bytes', 'next_millis', 'asked_millis', 'started_millis', 'ended_millis'),
  failure: text(),
  node,
  ...each(u64(), 'done_bytes', 'total_bytes', 'number', 'time_millis', 'messages', 'lost', 'size_bytes'),
  ...each(u64(), 'shipped_bytes', 'verified', 'verified_millis', 'ledger_entries', 'ledger_shipped', 'restored_millis'),
  closed: bool,
  copies: u64(),
  members: u64(),
})

const keyStatusReply = message({
  root: token(),
  old_root: bool,
  rotated_millis: u64(),
  ...each(varint(), 'old_keys', 'old_files', 'old_bytes'),
  obstacle: text(),
})

const erasureStatement = message({
  cluster: id,
  incarnation: u64(),
  members: list(node),
  id,
  name: token(),
  asked_millis: u64(),
  node,
  time_millis: u64(),
  erased: bool,
  doing: text(),
  backups: bool,
  shipped: bool,
  secrets_until_millis: u64(),
  certificate: bytes(0, 16_384),
  signature: bytes(0, 256),
})

const statements = list(bytes(0, 768), 256)
const keyRevoke = message({
  subject: token(1),
  tls_keys: list(fixed(32), 1024),
  identity_keys: list(fixed(32), 1024),
  successor: bytes(0, 768),
  drain: bool,
})

const ipRanges = list(token(), 32)
const addressRule = message({ subject: token(1), ranges: ipRanges, changer: token(), changed_millis: u64() })
const groupBacklog = struct({
  group: u16(),
  led_millis: varint32(),
  ...each(varint(), 'messages', 'dead', 'bytes', 'oldest_millis'),
})
const historyPoint = message({
  step: varint32(),
  ...each(varint(), 'sent', 'delivered', 'acked', 'failed'),
  disk_percent: u8(),
  backlogs: list(groupBacklog, 4096),
})
const historyTimes = each(u64(), 'from_millis', 'until_millis')
const historyReply = message({
  groups: u16(),
  points: list(historyPoint, 256),
  periods: list(struct({ ...historyTimes, health: token() }), 4096),
  events: list(struct({ time_millis: u64(), node, kind: token(), groups: list(u16(), 4096) }), 4096),
})
const ownerUsage = message({ owner: token(1), ...each(varint(), 'used_bytes', 'quota_bytes') })
const metadataItem = message({
  kind: token(),
  count: varint(),
  ...each(u64(), 'first_millis', 'last_millis'),
  details: list(text()),
})
const account = message({
  name: token(1),
  id: fixed(8),
  version: varint(),
  role: u8(),
  blocked: bool,
  methods: u8(),
  creator: token(),
  ...each(u64(), 'created_millis', 'signed_in_millis', 'invited_until_millis'),
  invitation: fixed(32),
  sealed: bytes(0, SEALED_ACCOUNT_MAX),
})
const accountChange = message({ action: u8(), name: token(1), role: u8(), id: fixed(8), invitation: fixed(32) })
const accountStore = message({
  name: token(1),
  id: fixed(8),
  version: varint(),
  ...each(u8(), 'event', 'method', 'methods'),
  sealed: bytes(1, SEALED_ACCOUNT_MAX),
})
const issuerItem = message({ principal: token(1), url: token() })
const principalItem = message({
  principal: token(1),
  ...each(varint(), 'grants', 'granted', 'mailboxes'),
  ...each(i64, 'blocked_millis', 'issued_millis'),
  kept: u8(),
  connections: varint(),
  certificate: bytes(0, 4096),
})

const nodeSettings = list(struct({ key: token(), value: token(0, 65_536) }), 256)

const transfer = struct(each(varint(), 'done_bytes', 'total_bytes', 'left_millis'))

const listedNode = message({
  node,
  ...each(token(), 'address', 'peer', 'zone', 'state'),
  responds: bool,
  destroyed: bool,
  silent_millis: varint(),
  waits_for: text(),
  transfer,
})

const listedGroup = message({
  ...each(list(node, 1024), 'voters', 'learners', 'leaving'),
  leader: node,
  bytes: varint(),
  waits_for: text(),
  transfer,
})

const nodeListReply = message({
  copies: u8(),
  ...each(varint(), 'repair_after_millis', 'move_rate', 'moves_left', 'bytes_left'),
  nodes: list(listedNode, 1024),
  groups: list(listedGroup, 4096),
  settings: nodeSettings,
})

const nodeInfo = message({
  zone: token(),
  votes: bool,
  ...each(i64, 'started_millis', 'ahead_millis', 'fsync_micros', 'memory_bytes', 'memory_most', 'scraped_millis'),
  disk: struct(
    each(i64, 'total', 'free', 'least', 'reserve', 'journal', 'journal_most', 'live', 'room', 'growth', 'trend_millis'),
  ),
  peers: list(struct({ node, connected: bool, full: bool, heard_millis: i64 })),
  settings: nodeSettings,
  certificates: list(
    struct({
      kind: token(),
      authority: bool,
      signer: fixed(8),
      ...each(i64, 'from_millis', 'renew_millis', 'until_millis'),
    }),
    256,
  ),
})

const condition = message({
  name,
  troubles: u16(),
  ...each(varint(), 'ready', 'leased', 'delayed', 'dead', 'bytes', 'receivers', 'keyless', 'quiet_millis'),
  ...each(varint(), 'due_millis', 'seq', 'waited_millis', 'attempts', 'failures', 'held_millis'),
  holder: token(),
})
const survey = message({ group, from: varint(), prefix, after: prefix, troubles: u16(), by: varint32(0, 4), limit })
const surveyReply = message({ items: list(condition), found: varint(), counts: list(varint(), 16), rest: varint() })

/** The type number and the payload codec of each message. */
export const MESSAGES = {
  hello: [1, hello],
  hello_reply: [2, helloReply],
  failure: [3, failure],
  ping: [4, nothing],
  pong: [5, message({ time_millis: i64 })],
  goaway: [6, message({ code: u16(), grace_millis: u32(), detail: text() })],
  done: [7, nothing],
  send: [16, send],
  send_reply: [17, sendReply],
  session_put: [18, message({ mailbox, inits })],
  session_put_reply: [19, message({ codes: list(u16(), SESSIONS_MAX) })],
  session_get: [20, message({ mailbox, ids: list(id, SESSIONS_MAX) })],
  session_get_reply: [21, message({ items: list(sessionRef, SESSIONS_MAX) })],
  fanout: [22, fanout],
  fanout_reply: [23, message({ results: list(fanoutResult, 1000), time_minutes: u32() })],
  send_many: [24, message({ sends: list(payload, 128) })],
  send_many_reply: [25, message({ answers: list(struct({ type: u8(), payload }), 128) })],
  pull: [32, withEpochs(pull)],
  subscribe: [33, withEpochs(message({ ...receiving, credit_messages: creditMessages, credit_bytes: creditBytes }))],
  credit: [34, withEpochs(message({ messages: creditMessages, bytes: creditBytes, ...epochs }))],
  unsubscribe: [35, nothing],
  subscription_end: [36, message({ code: u16(), retry_after_millis: u32(), leader, detail: text() })],
  deliver: [37, deliver],
  ack: [38, message(leased)],
  nack: [39, nack],
  extend: [40, message({ ...leased, lease_millis: leaseAsked })],
  lease_reply: [41, message({ runs: runs(struct({ count: varint32(1), code: u16() })), lease_millis: leaseLeft })],
  pattern_subscribe: [42, patternSubscribe],
  pattern_matches: [43, message({ left: list(id), held: leases, found: list(struct({ id, name })) })],
  pattern_credit: [44, patternCredit],
  deliver_many: [45, deliverMany],
  ack_many: [46, message({ acks: some(leases) })],
  mailbox_create: [48, message({ items: list(message({ name, id })) })],
  mailbox_create_reply: [49, message({ items: list(message({ code: u16(), group })) })],
  mailbox_show: [50, message({ name })],
  mailbox_info: [51, mailboxInfo],
  mailbox_list: [52, struct({ prefix, after: prefix, limit, group, options: area({ 1: 'any' }) })],
  mailbox_list_reply: [53, message({ items: list(mailboxInfo), next: prefix })],
  mailbox_delete: [54, message({ name, id })],
  mailbox_set: [55, message({ name, id, settings })],
  dead_list: [56, message({ name, after: varint(), limit })],
  dead_list_reply: [57, message({ items: list(dead), next: varint() })],
  dead_move: [58, message({ mailbox, remove: bool, seqs })],
  scheduled_list: [59, message({ name, after: place, limit })],
  scheduled_list_reply: [60, message({ items: list(message({ place, ...stored, bytes: varint32() })), next: place })],
  scheduled_cancel: [61, scheduledCancel],
  key_record_publish: [64, keyRecordPublish],
  resolve: [65, message({ name })],
  resolve_reply: [66, resolveReply],
  key_lookup: [67, keyLookup],
  key_lookup_reply: [68, message({ items: list(message({ name, id, record_version: u64(), record })), next: prefix })],
  keyring_get: [69, message({ mailbox })],
  keyring_reply: [70, keyringReply],
  keyring_put: [71, message({ mailbox, version: u64(1n), keyring: bytes(1, 32_768) })],
  labels_get: [72, message({ name })],
  labels_reply: [73, message({ id, record_version: u64(), labels: bytes(0, 32_768) })],
  labels_put: [74, message({ mailbox, owner_key: fixed(32), previous_hash: fixed(32), labels: bytes(1, 32_768) })],
  grant_add: [80, struct({ ...grant, options: area({ 2: 24, 3: 'any' }) })],
  grant_add_reply: [81, message({ id: fixed(8), late })],
  grant_remove: [82, message({ id: fixed(8) })],
  grant_remove_reply: [83, message({ late })],
  grant_list: [84, message({ subject: token(), after: fixed(8), limit })],
  grant_list_reply: [85, message({ items: list(message({ id: fixed(8), ...grant, actions: u32() })), next: fixed(8) })],
  block_add: [86, message({ subject: token(1) })],
  block_add_reply: [87, message({ before_millis: u64(), late })],
  block_remove: [88, message({ subject: token(1) })],
  block_remove_reply: [89, message({ late })],
  block_list: [90, message({ after: token(), limit })],
  block_list_reply: [91, message({ items: list(block), next: token() })],
  certificate_put: [92, message({ certificate: bytes(0, 4096), replaced_millis: u64() })],
  certificate_get: [93, nothing],
  certificate_get_reply: [94, message({ certificate: bytes(0, 4096) })],
  principal_list: [220, message({ only: token(), after: token(), limit, certificates: bool })],
  principal_list_reply: [221, message({ complete: bool, items: list(principalItem), next: token() })],
  slot_map: [96, nothing],
  slot_map_reply: [97, slotMapReply],
  cluster_status: [98, nothing],
  cluster_status_reply: [99, clusterStatusReply],
  clock_confirm: [201, message({ group, time_millis: i64 })],
  upgrade_finish: [100, message({ group, level: u8(1) })],
  backup_init: [101, message({ destination: text(), recipients: list(text(4096), 32) })],
  backup_schedule: [102, message({ every_millis: u64(), rate_bytes: u64() })],
  backup_create: [103, message({ full: bool, rate_bytes: u64() })],
  backup_cancel: [104, nothing],
  backup_verified: [105, message({ number: u64(), time_millis: u64() })],
  backup_open: [106, nothing],
  backup_status: [107, nothing],
  backup_status_reply: [108, backupStatusReply],
  key_status: [110, nothing],
  key_status_reply: [111, keyStatusReply],
  key_rotate: [112, message({ root: bool })],
  mailbox_erase: [113, message({ name, id })],
  erasure_get: [114, message({ name, id })],
  erasure_statement: [115, erasureStatement],
  peek: [120, message({ mailbox, after: varint(), before: varint() })],
  peek_reply: [121, message({ inits, items: peeked })],
  import: [122, message({ mailbox, source: id, after: varint(), inits, items: peeked })],
  import_reply: [123, message({ through: varint(), stored: u32(), expired: u32(), code: u16() })],
  quota_set: [130, message({ owner: token(1), bytes: varint() })],
  quota_list: [131, message({ only: token() })],
  quota_list_reply: [132, message({ default_bytes: varint(), items: list(ownerUsage, 8192) })],
  metadata_get: [133, message({ principal: token(1), group, brief: bool })],
  metadata_reply: [134, message({ items: list(metadataItem, 64) })],
  metadata_erase: [135, message({ principal: token(1) })],
  account_change: [136, accountChange],
  account_list: [137, message({ only: token(), after: token(), limit })],
  account_list_reply: [138, message({ items: list(account), next: token(), issuers: list(issuerItem) })],
  account_store: [139, accountStore],
  issuer_note: [140, message({ url: token(), refused: varint() })],
  audit_list: [142, message({ after: varint(), since_millis: u64(), limit: varint32(1, 1000) })],
  audit_list_reply: [
    143,
    message({ dropped: varint(), last: varint(), hash: fixed(32), events: list(bytes(0, 4096), 1000) }),
  ],
  statement_put: [144, message({ withdraw: bool, statements })],
  statement_list: [145, message({ name: token(), mailbox: prefix, after: bytes(0, 32) })],
  statement_list_reply: [146, message({ statements, next: bytes(0, 32) })],
  key_revoke: [147, keyRevoke],
  node_show: [150, nothing],
  node_info: [151, nodeInfo],
  mailbox_explain: [152, message({ name })],
  mailbox_condition: [153, condition],
  mailbox_survey: [154, survey],
  mailbox_survey_reply: [155, surveyReply],
  connection_list: [160, message({ only: token(), mailbox: prefix, after: u64() })],
  connection_list_reply: [161, message({ node, own_only: bool, items: list(connection, 8192), next: u64() })],
  connection_close: [162, message({ id: u64() })],
  node_restart: [166, message({ step: u8(0, 2), start: id })],
  node_restart_reply: [167, message({ start: id, running: text(), installed: text() })],
  upload_show: [172, message({ mailbox, upload: id, message: id, from: u32(), bytes: varint() })],
  upload_info: [173, message({ stored: bool, ids: list(id) })],
  piece_get: [174, message({ mailbox, lease: fixed(8), seq: varint(1n), index: u32() })],
  history_get: [180, message({ mailbox: token(), ...historyTimes, step_millis: varint32(10_000, 86_400_000) })],
  history_reply: [181, historyReply],
  mailbox_ensure: [190, message({ owner_key: fixed(32), lineage: bytes(0, 4096), items: list(ensured, 128) })],
  mailbox_ensure_reply: [191, message({ items: list(message({ code: u16(), detail: text() }), 128) })],
  node_list: [202, message({})],
  node_list_reply: [203, nodeListReply],
  node_change: [204, message({ action: u8(), node, address: token(), peer: token(), zone: token() })],
  cluster_set: [
    205,
    struct({ copies: u8(), repair_after_millis: i64, move_rate: i64, options: area({ 1: 'any', 2: 'any' }) }),
  ],
  upload_list: [208, message({ name, after: varint(), limit })],
  upload_list_reply: [209, message({ items: list(unfinished), next: varint() })],
  upload_discard: [210, message({ mailbox, seqs })],
  audit_note: [222, message({ drill: varint(), report: fixed(32) })],
  address_change: [224, message({ subject: token(1), remove: bool, force: bool, ranges: ipRanges })],
  address_change_reply: [225, message({ ranges: ipRanges, late })],
  address_list: [226, message({ after: token(), limit })],
  address_list_reply: [227, message({ items: list(addressRule), next: token(), source: token() })],
  mailbox_purge: [228, message({ mailbox, states: varint32(1), before: varint(), cursor: bytes(0, 64) })],
  mailbox_purge_reply: [229, mailboxPurgeReply],
  mailbox_prolong: [230, message({ mailbox, count_only: bool, from: varint() })],
  mailbox_prolong_reply: [231, message({ prolonged: varint(), earlier: varint(), next: varint() })],
  browse: [232, browse],
  browse_reply: [233, browseReply],
  mailbox_retry: [234, message({ mailbox, seqs: anySeqs, from: varint() })],
  mailbox_retry_reply: [235, message({ retried: varint(), next: varint() })],
  message_delete: [236, message({ mailbox, seqs, leased: bool })],
  message_delete_reply: [237, message({ deleted: varint32(), leased: anySeqs })],
  retained_discard: [238, message({ mailbox, epoch: u32(), after: varint() })],
  retained_discard_reply: [239, message({ removed: u32(), next: varint() })],
  receipt_resolve: [240, message({ mailbox, lease: fixed(8), seq: varint(1n) })],
  ack_receipts: [241, ackReceipts],
} as const

export type Name = keyof typeof MESSAGES
export type Fields<N extends Name> = Value<(typeof MESSAGES)[N][1]>
/** The fields of a message to encode. `options` may be omitted. */
export type Input<N extends Name> = Omit<Fields<N>, 'options'> & { options?: Option[] }
export type Decoded = { [N in Name]: { name: N; fields: Fields<N> } }[Name]

const NAMES = new Map<number, Name>(Object.entries(MESSAGES).map(([key, [type]]) => [type, key as Name]))
const codecOf = (key: Name): Codec<unknown> => MESSAGES[key][1]

export function decodeMessage(type: number, payload: Buffer): Decoded {
  const key = NAMES.get(type) ?? refuse('unknown_type', `${type}`)
  return { name: key, fields: decode(codecOf(key), payload) } as Decoded
}

/** A batch is long, so growing its buffer step by step would copy it several times. */
const roomFor = ({ items }: Input<'send'>): number => items.reduce((n, item) => n + item.sealed.length + 64, 4096)

export function encodeMessage<N extends Name>(key: N, fields: Input<N>): Buffer {
  const room = key === 'send' ? roomFor(fields as unknown as Input<'send'>) : undefined
  return encode(codecOf(key), { ...fields, options: fields.options ?? [] }, room)
}
