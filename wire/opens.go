package wire

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
)

// Opens is the value of [SettingOpens]: the newer forms of messages that all receivers of a mailbox open, as its owner
// says. Bits are only ever added, and senders ignore those that they do not know.
type Opens uint64

// The forms that not every receiver opens.
const (
	OpensCompressed Opens = 1 << 0 // the body was compressed before it was sealed
	OpensLarge      Opens = 1 << 1 // the body lies in pieces
	OpensShared     Opens = 1 << 2 // the body was sealed once for many mailboxes

	// OpensAll is all that this version knows.
	OpensAll = OpensCompressed | OpensLarge | OpensShared
)

var opensNames = []string{"compressed", "large", "shared"}

// String returns the names of the forms with commas between them, or "none".
func (o Opens) String() string {
	if o == 0 {
		return "none"
	}
	var names []string
	for bit := range 64 {
		switch {
		case o&(1<<bit) == 0:
		case bit < len(opensNames):
			names = append(names, opensNames[bit])
		default:
			names = append(names, "form_"+strconv.Itoa(bit))
		}
	}
	return strings.Join(names, ",")
}

// ParseOpens reads what [Opens.String] writes, and "all".
func ParseOpens(text string) (o Opens, err error) {
	switch text {
	case "none":
		return 0, nil
	case "all":
		return OpensAll, nil
	}
	for name := range strings.SplitSeq(text, ",") {
		bit := slices.Index(opensNames, strings.TrimSpace(name))
		if bit < 0 {
			return 0, fmt.Errorf("the values are none, all, or some of %s", OpensAll)
		}
		o |= 1 << bit
	}
	return o, nil
}

// resolveOpens is the option of a ResolveReply that has SettingOpens, as a varint.
const resolveOpens = 8

// SetOpens says which newer forms the mailbox's receivers open.
func (m *ResolveReply) SetOpens(o Opens) {
	if o != 0 {
		m.Options = m.Options.Set(resolveOpens, codec.AppendUvarint(nil, uint64(o)))
	}
}

// Opens returns which newer forms the mailbox's receivers open.
func (m *ResolveReply) Opens() Opens {
	value, _ := m.Options.Get(resolveOpens)
	r := codec.NewReader(value)
	if o := r.Uvarint(); r.Done() == nil {
		return Opens(o)
	}
	return 0
}
