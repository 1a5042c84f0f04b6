package wire

import "github.com/sealmq/sealmq/internal/codec"

// The options that say who somebody is.
const (
	originPrincipal    = 1 // of an item of a Deliver, and of a SessionGetReply
	originLineage      = 2
	sendLineage        = 1
	publishLineage     = 2
	resolveLineage     = 3
	resolveReplacement = 7
)

// Origin says where a session has come from. It is zero if the nodes do not know.
type Origin struct {
	Principal string // that stored the session's header, by the nodes' word
	Lineage   []byte // of the sender's identity key, as the sender gave it
}

// Options returns the options of the session's first item in a [Deliver] that carries its header, or of a
// [SessionGetReply] for this session alone.
func (o Origin) Options() (options Options) {
	if o.Principal != "" {
		options = options.Set(originPrincipal, codec.AppendBytes8(nil, []byte(o.Principal)))
	}
	return options.setSome(originLineage, o.Lineage)
}

// OriginOf is the reverse of [Origin.Options]. The lineage points into the options.
func OriginOf(options Options) Origin {
	o := Origin{Lineage: options.value(originLineage)}
	r := codec.NewReader(options.value(originPrincipal)) // later versions may add something behind the principal
	if principal := string(r.Bytes8()); CheckPrincipal(principal) == nil {
		o.Principal = principal
	}
	return o
}

// SetOrigin says where the session with an index has come from.
func (m *Deliver) SetOrigin(session int, o Origin) {
	it, options := m.firstOf(session), o.Options()
	it.Options = options.setSome(itemHistory, it.Options.value(itemHistory))
}

// Origin returns what SetOrigin has said.
func (m *Deliver) Origin(session int) Origin { return OriginOf(m.firstOf(session).Options) }

// firstOf returns the first item of a session, or an empty one.
func (m *Deliver) firstOf(session int) *DeliverItem {
	for i := range m.Items {
		if int(m.Items[i].Session) == session {
			return &m.Items[i]
		}
	}
	return new(DeliverItem)
}

// SetLineage adds the lineage of the sender's key, if it has one, to the session headers that m carries.
func (m *Send) SetLineage(b []byte) { m.Options = m.Options.setSome(sendLineage, b) }

// Lineage returns what SetLineage has added.
func (m *Send) Lineage() []byte { return m.Options.value(sendLineage) }

// SetLineage is as [Send.SetLineage].
func (m *SessionPut) SetLineage(b []byte) { m.Options = m.Options.setSome(sendLineage, b) }

// Lineage returns what SetLineage has added.
func (m *SessionPut) Lineage() []byte { return m.Options.value(sendLineage) }

// SetLineage adds the lineage of the owner's key, if it has one.
func (m *KeyRecordPublish) SetLineage(b []byte) { m.Options = m.Options.setSome(publishLineage, b) }

// Lineage returns what SetLineage has added.
func (m *KeyRecordPublish) Lineage() []byte { return m.Options.value(publishLineage) }

// SetLineage adds the lineage of the owner's key, if it has one.
func (m *ResolveReply) SetLineage(b []byte) { m.Options = m.Options.setSome(resolveLineage, b) }

// Lineage returns what SetLineage has added.
func (m *ResolveReply) Lineage() []byte { return m.Options.value(resolveLineage) }

// SetReplacement tells the owner which identity key its certificate lets take the mailbox over; zero for none.
func (m *ResolveReply) SetReplacement(key [32]byte) {
	m.Options = m.Options.Set(resolveReplacement, key[:])
}

// MayReplace reports whether the node would let a key take the mailbox over without a lineage.
func (m *ResolveReply) MayReplace(key [32]byte) bool {
	named, said := m.Options.Get(resolveReplacement)
	return !said || string(named) == string(key[:])
}

func (o Options) setSome(tag uint8, value []byte) Options {
	if len(value) == 0 {
		return o
	}
	return o.Set(tag, value)
}

func (o Options) value(number uint8) []byte {
	value, _ := o.Get(number)
	return value
}
