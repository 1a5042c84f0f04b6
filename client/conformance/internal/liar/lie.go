package liar

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/conformance/internal/fields"
	"github.com/sealmq/sealmq/wire"
)

// Action is what a lie does to a reply.
type Action string

// The first three actions apply to the fields of one row, and the others to a whole reply.
const (
	Omit     Action = "omit"
	Alter    Action = "alter"
	Swap     Action = "swap"     // takes the donor's values
	Replace  Action = "replace"  // sends the donor
	Disguise Action = "disguise" // sends the donor with the identifiers of the true reply
	Deny     Action = "deny"     // sends the failure not_found
	Refuse   Action = "refuse"   // sends the failure mailbox_gone; only scenes ask for it
)

// identifiers are the fields that tie a reply to its request.
var identifiers = []string{"id", "name", "mailbox", "lease", "items.seq", "next", "end", "oldest"}

// Lie is one way to falsify the replies of one type.
type Lie struct {
	Reply  wire.Type
	Action Action
	Row    *fields.Row
	// From is the mailbox, pattern or identity whose latest reply is the donor. If it is empty, the donor is the first
	// reply that was ever given about the same one as the true reply.
	From string
	Once bool // only the first reply is falsified
}

func (l Lie) needsDonor() bool {
	return l.Action == Swap || l.Action == Replace || l.Action == Disguise
}

func (l Lie) String() string {
	text := fmt.Sprint(l.Action, " ", l.Reply)
	if l.Row != nil {
		text = fmt.Sprint(l.Action, " ", l.Row)
	}
	if l.From != "" {
		text += " from " + l.From
	} else if l.needsDonor() {
		text += " from earlier"
	}
	if l.Once {
		text += " once"
	}
	return "(" + text + ")"
}

// Reply is a frame of a node.
type Reply struct {
	Type    wire.Type
	About   string // the mailbox, pattern or identity of its request, if that has one
	Payload []byte
}

// decode returns a message that shares no memory with the reply, which must be valid.
func (r Reply) decode() wire.Message {
	m, err := wire.Decode(r.Type, bytes.Clone(r.Payload))
	if err != nil {
		panic(err)
	}
	return m
}

// falsify returns the reply with the lie in it. It returns the truth and false if the lie changes nothing, or if the
// result is malformed, which is a matter for the tests of the decoders.
func (a *archive) falsify(truth Reply, l Lie) (Reply, bool) {
	source, found := truth, truth.Type == l.Reply
	if found && l.needsDonor() {
		source, found = a.findDonor(truth, l.From)
	}
	if !found {
		return truth, false
	}
	m, donor := truth.decode(), source.decode()
	switch l.Action {
	case Deny:
		m = &wire.Failure{Code: wire.CodeNotFound}
	case Refuse:
		m = &wire.Failure{Code: wire.CodeMailboxGone}
	case Replace:
		m = donor
	case Disguise:
		m, donor = donor, m
		fields.Walk(m, donor, func(f fields.Field) {
			if slices.Contains(identifiers, f.Name) {
				f.Value.Set(f.Donor)
			}
		})
	default:
		fields.Walk(m, donor, l.changeField)
	}
	for _, d := range deliveriesIn(m) {
		for i := range d.Items {
			d.Place(&d.Items[i], d.Items[i].Whole)
		}
	}
	lied := Reply{m.Type(), truth.About, m.Append(nil)}
	if _, err := wire.Decode(lied.Type, lied.Payload); err != nil || bytes.Equal(lied.Payload, truth.Payload) {
		return truth, false
	}
	return lied, true
}

func (l Lie) changeField(f fields.Field) {
	switch {
	case !l.Row.Has(f):
	case l.Action == Omit:
		f.Value.SetZero()
	case l.Action == Swap:
		f.Value.Set(f.Donor)
	case f.Name == "incarnation": // Owners act only on a restore with a plausible time.
		f.Value.SetUint(uint64(time.Now().Add(-time.Minute).UnixNano()))
	default:
		alter(f.Value)
	}
}

// alter doubles a number, or changes the last part of another value. It leaves lists of structs to their fields.
func alter(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Uint8:
		v.SetUint(v.Uint() ^ 3)
	case v.CanUint():
		v.SetUint(max(2*v.Uint(), 1))
	case v.CanInt():
		v.SetInt(max(2*v.Int(), 1))
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.Kind() == reflect.String:
		v.SetString(v.String() + "x")
	case v.Kind() == reflect.Struct:
		alter(v.Field(v.NumField() - 1))
	case v.Len() > 0 && v.Type().Elem().Kind() != reflect.Struct:
		alter(v.Index(v.Len() - 1))
	}
}

func deliveriesIn(m wire.Message) (all []*wire.Deliver) {
	switch m := m.(type) {
	case *wire.Deliver:
		all = append(all, m)
	case *wire.DeliverMany:
		for i := range m.Deliveries {
			all = append(all, &m.Deliveries[i])
		}
	}
	return all
}
