package wire

import (
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/schema"
)

// Actions is a set of actions that a grant allows.
type Actions uint32

// The actions. A bit never changes its meaning.
const (
	ActionSend    Actions = 1 << 0 // send messages to a mailbox
	ActionReceive Actions = 1 << 1 // lease messages and read them
	ActionAck     Actions = 1 << 2 // ack, nack and extend
	ActionPeek    Actions = 1 << 3 // read messages without a lease
	ActionStat    Actions = 1 << 4 // read counts and sequence numbers
	ActionManage  Actions = 1 << 5 // create, change and delete mailboxes
	ActionKeys    Actions = 1 << 6 // publish key records
	ActionAdmin   Actions = 1 << 7 // manage grants and members, and read the cluster status

	// AllActions contains every action that this version supports.
	AllActions Actions = 1<<8 - 1
)

var actionNames = [...]string{"send", "receive", "ack", "peek", "stat", "manage", "keys", "admin"}

// Names returns the names of the actions, lowest bit first. It omits unknown bits.
func (a Actions) Names() []string {
	var names []string
	for bit, name := range actionNames {
		if a&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// String returns the names of the actions, separated by commas.
func (a Actions) String() string { return strings.Join(a.Names(), ",") }

// ParseActions parses a comma-separated list of action names, such as "send,stat".
func ParseActions(s string) (Actions, error) {
	var all Actions
	for name := range strings.SplitSeq(s, ",") {
		bit := -1
		for i := range actionNames {
			if actionNames[i] == name {
				bit = i
			}
		}
		if bit < 0 {
			return 0, fmt.Errorf("unknown action %q: the actions are %v", name, AllActions)
		}
		all |= 1 << bit
	}
	return all, nil
}

// GrantAdd allows the principals that match Subject to perform Actions on the mailboxes that match Resource. Decode
// refuses unknown actions. The reply is a [GrantAddReply].
type GrantAdd struct {
	Subject  string // principal pattern
	Actions  Actions
	Resource string // mailbox name pattern
	Options  Options
}

func (m *GrantAdd) checkActions(r *codec.Reader) {
	require(r, m.Actions != 0 && m.Actions&^AllActions == 0, "actions", ErrRange)
}

// GrantAddReply is the reply to a [GrantAdd].
type GrantAddReply struct {
	ID      [8]byte
	Late    []string // nodes that have not applied the grant yet
	Options Options
}

// GrantRemove removes a grant. The reply is a [GrantRemoveReply].
type GrantRemove struct {
	ID      [8]byte
	Options Options
}

// GrantRemoveReply is the reply to a [GrantRemove]. It is sent when the grant has stopped taking effect on all nodes.
type GrantRemoveReply struct {
	Late    []string // nodes that have not applied the removal yet; they serve no requests until they have
	Options Options
}

// GrantList requests a page of grants, sorted by id.
type GrantList struct {
	Subject string // only grants with exactly this subject; empty for all grants
	After   [8]byte
	Limit   uint32
	Options Options
}

// GrantListReply is a page of grants.
type GrantListReply struct {
	Items   []Grant
	Next    [8]byte // value of After for the next page; zero if this is the last page
	Options Options
}

// Grant is an access control rule. See [GrantAdd]. Actions may contain bits that this version does not define.
type Grant struct {
	ID       [8]byte
	Subject  string
	Actions  Actions
	Resource string
	Options  Options
}

// Rate allows Count messages or bytes in each period of PerSeconds seconds, either in a burst or spread over the
// period. The zero Rate means no limit.
type Rate struct {
	Count      uint64
	PerSeconds uint32
}

// RateSeconds is the maximum period of a [Rate].
const RateSeconds = 24 * 3600

// Valid reports whether r is zero, or has both a count and a period of at most [RateSeconds].
func (r Rate) Valid() bool {
	return (r.Count == 0) == (r.PerSeconds == 0) && r.PerSeconds <= RateSeconds
}

// GrantLimits are the rate limits of a grant. They apply separately to each matching principal, for its sends to the
// matching mailboxes.
type GrantLimits struct {
	Messages Rate
	Bytes    Rate // counts sealed messages and session headers
}

// optionGrantLimits has the same number in grant_add, in its reply and in an item of grant_list_reply.
const optionGrantLimits = 2

func (l GrantLimits) value() (b []byte) {
	for _, r := range []Rate{l.Messages, l.Bytes} {
		b = codec.AppendU32(codec.AppendU64(b, r.Count), r.PerSeconds)
	}
	return b
}

func grantLimits(o Options) (l GrantLimits, set bool, err error) {
	value, set := o.Get(optionGrantLimits)
	if !set {
		return l, false, nil
	}
	r := codec.NewReader(value)
	l = GrantLimits{Rate{r.U64(), r.U32()}, Rate{r.U64(), r.U32()}}
	if r.Done() != nil || !l.Messages.Valid() || !l.Bytes.Valid() {
		return GrantLimits{}, true, &FieldError{"limits", ErrRange}
	}
	return l, true, nil
}

// SetLimits sets the grant's rate limits, replacing any existing ones. The option is critical.
func (m *GrantAdd) SetLimits(l GrantLimits) {
	m.Options = m.Options.Set(optionGrantLimits|OptionCritical, l.value())
}

// Limits returns the requested rate limits. set is false if the request has none. err is a [*FieldError] if the limits
// are invalid.
func (m *GrantAdd) Limits() (l GrantLimits, set bool, err error) { return grantLimits(m.Options) }

func (l GrantLimits) addTo(o Options) Options {
	if l == (GrantLimits{}) {
		return o
	}
	return o.Set(optionGrantLimits, l.value())
}

// SetLimits adds the grant's rate limits to the reply.
func (m *GrantAddReply) SetLimits(l GrantLimits) { m.Options = l.addTo(m.Options) }

// Limits returns the grant's rate limits. They are zero if the grant has none.
func (m *GrantAddReply) Limits() GrantLimits {
	l, _, _ := grantLimits(m.Options)
	return l
}

// SetLimits adds the grant's rate limits.
func (g *Grant) SetLimits(l GrantLimits) { g.Options = l.addTo(g.Options) }

// Limits returns the grant's rate limits. They are zero if the grant has none.
func (g *Grant) Limits() GrantLimits {
	l, _, _ := grantLimits(g.Options)
	return l
}

// OwnName is a resource of grants and titles that depends on the principal. It stands for the mailbox that has the
// principal's name, and for all mailboxes below that name. For the principal ann, these are ann and ann.>.
const OwnName = schema.OwnName

// Covers reports whether the resource of a grant or a title includes a mailbox, for a principal.
func Covers(resource, principal, mailbox string) bool {
	return schema.Covers(resource, principal, mailbox)
}

// optionOwnName, without a value, says that the resource of a grant is OwnName. It is critical in grant_add. The field
// of the resource then has the subject followed by ".>", because that field must be a pattern.
const optionOwnName = 3

// SetResource sets the resource, which may be [OwnName]. Set the subject first.
func (m *GrantAdd) SetResource(resource string) {
	if m.Resource = resource; resource == OwnName {
		m.Resource, m.Options = m.Subject+".>", m.Options.Set(OptionCritical|optionOwnName, nil)
	}
}

// ExactResource returns the argument of [GrantAdd.SetResource].
func (m *GrantAdd) ExactResource() string { return exactResource(m.Resource, m.Options) }

// SetResource sets the resource, which may be [OwnName]. Set the subject first.
func (m *Grant) SetResource(resource string) {
	if m.Resource = resource; resource == OwnName {
		m.Resource, m.Options = m.Subject+".>", m.Options.Set(optionOwnName, nil)
	}
}

// ExactResource returns the argument of [Grant.SetResource].
func (m *Grant) ExactResource() string { return exactResource(m.Resource, m.Options) }

func exactResource(field string, options Options) string {
	if options.has(optionOwnName) {
		return OwnName
	}
	return field
}

// LiesBelow reports whether a name continues another name that matches a pattern, as ann.lee does for the pattern *.
// Under a grant of [OwnName] to that pattern, the other name could manage the mailboxes of this one.
func LiesBelow(name, pattern string) bool { return Matches(pattern+".>", name) }
