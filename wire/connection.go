package wire

import "github.com/sealmq/sealmq/internal/codec"

// Version is the protocol version that this package implements.
const Version = 1

// ALPN is the application protocol name that both sides use in the TLS handshake.
const ALPN = "sealmq/1"

// helloMagic begins every hello, in every version of the protocol.
const helloMagic = 0x534c4d51 // "SLMQ"

// Capabilities is a set of optional features. One side announces them, and the other side may then use them. A bit
// never changes its meaning, and unknown bits are ignored.
type Capabilities uint64

// The capabilities of nodes.
const (
	CapOrderingKey Capabilities = 1 << 0 // messages with the same ordering key are delivered one at a time, in order
	CapDelay       Capabilities = 1 << 1 // messages may specify a minute before which they are not delivered
	CapPriority    Capabilities = 1 << 2 // messages may have a priority
	CapReplace     Capabilities = 1 << 3 // senders may replace messages that no receiver could read
	CapLife        Capabilities = 1 << 4 // a message may have a shorter TTL than its mailbox
	CapSendMany    Capabilities = 1 << 5 // the node supports SendMany
	CapPatterns    Capabilities = 1 << 8 // the node supports PatternSubscribe and AckMany
	CapFanout      Capabilities = 1 << 9 // the node supports Fanout

	CapReceipts Capabilities = 1 << 11 // messages may ask for a receipt
)

// The capabilities of clients.
const (
	ClientCodePaused Capabilities = 1 << 0 // the client supports CodePaused
	// ClientLongTTL means that the client uses every TTL above 14 days that a mailbox's owner has signed. If it seals a
	// message for 14 days nevertheless, it has missed a change, and gets CodeMailboxGone.
	ClientLongTTL Capabilities = 1 << 2
	// ClientShared means that the client accepts shared bodies.
	ClientShared Capabilities = 1 << 9
)

// NodeCapabilities are those that every node announces and every client requires. ClientCapabilities are those that a
// node requires of every client. The previous release must have them all.
const (
	NodeCapabilities = CapOrderingKey | CapDelay | CapPriority | CapLife | CapSendMany | CapPatterns | CapFanout |
		CapEnsure | CapReceipts
	ClientCapabilities = ClientCodePaused | ClientCodePredecessor | ClientLongTTL | ClientShared
)

// Proofs is a set of methods by which a client can authenticate to a node. A bit never changes its meaning.
type Proofs uint32

// ProofCertificate is authentication with a client certificate in the TLS handshake.
const ProofCertificate Proofs = 1 << 0

// Hello is the first message of a connection. The reply is a [HelloReply]. Its layout is the same in every protocol
// version, and additions are sent as options.
type Hello struct {
	MinVersion, MaxVersion uint8
	Capabilities           Capabilities
	Cluster                [16]byte // id of the cluster that the client expects; zero accepts any cluster
	Client                 string   // name and version of the client software, for display
	Options                Options
}

// helloSessions is the option of a hello that says how many session headers the client keeps. Its value is a u32.
const helloSessions uint8 = 1

// SetSessions tells the node how many session headers the client caches for this connection.
func (m *Hello) SetSessions(n uint32) {
	m.Options = m.Options.Set(helloSessions, codec.AppendU32(nil, n))
}

// SessionWindow returns how many session headers the client caches, at most [SessionWindowMost]. The default is
// [SessionWindow]. The node does not resend a header that is still in the client's cache.
func (m *Hello) SessionWindow() int {
	said, ok := m.Options.Get(helloSessions)
	if !ok {
		return SessionWindow
	}
	r := codec.NewReader(said)
	return int(min(r.U32(), SessionWindowMost))
}

// Common returns the highest protocol version that both the client and this package support. ok is false if there is
// none.
func (m *Hello) Common() (version uint8, ok bool) {
	return Version, m.MinVersion <= Version && Version <= m.MaxVersion
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *Hello) Append(dst []byte) []byte {
	dst = codec.AppendU32(dst, helloMagic)
	dst = append(dst, m.MinVersion, m.MaxVersion)
	dst = codec.AppendU64(dst, uint64(m.Capabilities))
	dst = append(dst, m.Cluster[:]...)
	dst = appendString(dst, m.Client)
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *Hello) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	if r.U32() != helloMagic {
		r.Fail(ErrMagic)
	}
	m.MinVersion, m.MaxVersion = r.U8(), r.U8()
	if r.Err() == nil && (m.MinVersion == 0 || m.MinVersion > m.MaxVersion) {
		r.Fail(&FieldError{"min_version", ErrRange})
	}
	m.Capabilities = Capabilities(r.U64())
	m.Cluster = r.Array16()
	m.Client = readText(&r, "client")
	m.Options = readOptions(&r, m.Options)
	if said, ok := m.Options.Get(helloSessions); ok && len(said) != 4 {
		r.Fail(&FieldError{"options", ErrForm})
	}
	return finish(&r, TypeHello)
}

// Limits are the limits that a node applies to a connection. Constants such as [BodyBytes] and [FrameBytes] are the
// highest values that the protocol allows.
type Limits struct {
	BodyBytes         uint32
	FrameBytes        uint32
	BatchItems        uint32
	InFlightRequests  uint32 // requests that await a reply, including subscriptions
	InFlightBytes     uint32 // total frame length of the requests that await a reply
	Subscriptions     uint32
	WaitMillis        uint32
	IdleMillis        uint32 // the node closes the connection after this long without input; 0 means never
	NotAfterMaxMillis uint64 // maximum TTL of a message
}

// HelloReply is the reply to a [Hello].
type HelloReply struct {
	Version      uint8 // the protocol version for the rest of the connection
	Capabilities Capabilities
	Limits       Limits
	Cluster      [16]byte
	Incarnation  uint64 // changes when a cluster is restored from a backup
	Node         string
	Nonce        [32]byte // for authentication methods that need a challenge
	Proofs       Proofs   // the authentication methods that the node accepts
	TimeMillis   int64    // the node's clock
	Principal    string   // the client's authenticated principal; empty before authentication
	Options      Options
}

func (m *HelloReply) checkVersion(r *codec.Reader) {
	require(r, m.Version == Version, "version", ErrVersion)
}

// Leader identifies a group's leader, as known to the replying node. Trust the address only if the node at that address
// presents a certificate for the name in Node.
type Leader struct {
	Node, Address string
}

// Failure is the reply to a request that failed entirely. With request id 0, it gives the reason why the node is
// closing the connection. Its layout is the same in every protocol version.
type Failure struct {
	Code                   Code // never CodeOK
	MinVersion, MaxVersion uint8
	RetryAfterMillis       uint32
	TimeMinutes            uint32 // the node's clock in Unix minutes; set with CodeClockSkew
	Leader                 Leader // set with CodeNotLeader and CodeLeadershipLost if the leader is known
	Detail                 string // for display; never contains a secret, a body or a name
	Options                Options
}

// failureHint is the option of a Failure that has advice: text.
const failureHint = 1

// SetHint adds advice for the user, which replaces the default advice for the code.
func (m *Failure) SetHint(hint string) { m.Options = m.Options.Set(failureHint, []byte(hint)) }

// Hint returns the node's advice. It returns "" if there is none or if the text is not safe to print.
func (m *Failure) Hint() string {
	hint, _ := m.Options.Get(failureHint)
	if checkText(string(hint)) != nil {
		return ""
	}
	return string(hint)
}

// Ping requests a [Pong]. Either side may send it.
type Ping struct {
	Options Options
}

// Pong is the reply to a [Ping].
type Pong struct {
	TimeMillis int64 // the sender's clock
	Options    Options
}

// pongInterval is the option of a pong that says when to ping again: u32, milliseconds.
const pongInterval uint8 = 1

// SetIntervalMillis asks the client to allow that much silence before its next ping, while only subscriptions are open.
func (m *Pong) SetIntervalMillis(millis uint32) {
	m.Options = m.Options.Set(pongInterval, codec.AppendU32(nil, millis))
}

// IntervalMillis returns the value of [Pong.SetIntervalMillis], or 0 if there is none or it is malformed.
func (m *Pong) IntervalMillis() uint32 {
	value, _ := m.Options.Get(pongInterval)
	r := codec.NewReader(value)
	if millis := r.U32(); r.Done() == nil {
		return millis
	}
	return 0
}

// GoAway announces that the node is about to close the connection. The node still replies to the requests that it has
// already read.
type GoAway struct {
	Code        Code
	GraceMillis uint32 // time until the node closes the connection
	Detail      string // for display
	Options     Options
}

// Done is the reply to a successful request that has no reply type of its own.
type Done struct {
	Options Options
}
