package wire

import "github.com/sealmq/sealmq/internal/codec"

// Rate is how much of something may go in a period, at once or spread over it. The zero Rate is no limit.
type Rate struct {
	Count      uint64
	PerSeconds uint32
}

// RateSeconds is the longest period of a [Rate].
const RateSeconds = 24 * 3600

// Valid reports whether r is zero, or has both a count and a period.
func (r Rate) Valid() bool {
	return (r.Count == 0) == (r.PerSeconds == 0) && r.PerSeconds <= RateSeconds
}

// GrantLimits bound what each principal that a grant names may send to the mailboxes that it names.
type GrantLimits struct {
	Messages Rate
	Bytes    Rate // of sealed messages and session headers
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

// SetLimits asks for limits in place of those that the grant may have. A node that knows none refuses the request.
func (m *GrantAdd) SetLimits(l GrantLimits) {
	m.Options = m.Options.Set(optionGrantLimits|OptionCritical, l.value())
}

// Limits returns what SetLimits has set, if it was called.
func (m *GrantAdd) Limits() (l GrantLimits, set bool, err error) { return grantLimits(m.Options) }

func (l GrantLimits) addTo(o Options) Options {
	if l == (GrantLimits{}) {
		return o
	}
	return o.Set(optionGrantLimits, l.value())
}

// SetLimits says which limits the grant has.
func (m *GrantAddReply) SetLimits(l GrantLimits) { m.Options = l.addTo(m.Options) }

// Limits returns the limits of the grant.
func (m *GrantAddReply) Limits() GrantLimits {
	l, _, _ := grantLimits(m.Options)
	return l
}

// SetLimits says which limits the grant has.
func (g *Grant) SetLimits(l GrantLimits) { g.Options = l.addTo(g.Options) }

// Limits returns the limits of the grant.
func (g *Grant) Limits() GrantLimits {
	l, _, _ := grantLimits(g.Options)
	return l
}
