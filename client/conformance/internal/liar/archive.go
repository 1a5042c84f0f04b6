package liar

import (
	"reflect"
	"slices"

	"github.com/sealmq/sealmq/wire"
)

// archive remembers true replies, from which lies take their values.
type archive struct {
	first, latest map[archiveKey]Reply
	names         map[[16]byte]string // of mailboxes, by their ids
	headers       map[[16]byte][]byte // of sessions, by their ids
}

type archiveKey struct {
	reply wire.Type
	about string
}

func newArchive() *archive {
	return &archive{map[archiveKey]Reply{}, map[archiveKey]Reply{}, map[[16]byte]string{}, map[[16]byte][]byte{}}
}

// subjectOf returns the mailbox, pattern or identity that a request is about.
func (a *archive) subjectOf(request wire.Message) string {
	switch m := request.(type) {
	case *wire.MailboxList:
		return m.Topic()
	case *wire.PatternSubscribe:
		return m.Pattern
	case *wire.ReceiptResolve:
		return "receipts of " + a.names[m.Mailbox.ID]
	}
	v := reflect.ValueOf(request).Elem()
	if name := v.FieldByName("Name"); name.IsValid() {
		return name.String()
	}
	if mailbox := v.FieldByName("Mailbox"); mailbox.IsValid() {
		return a.names[mailbox.Interface().(wire.MailboxRef).ID]
	}
	return ""
}

// store remembers a reply. It spells out what a delivery leaves to its context, so that the items make sense in
// another one: the mailbox that they were sealed for, and the headers of their sessions.
func (a *archive) store(r Reply) {
	m := r.decode()
	if resolved, ok := m.(*wire.ResolveReply); ok && wire.CheckName(r.About) == nil {
		a.names[resolved.ID] = r.About
	}
	deliveries := deliveriesIn(m)
	if (r.Type == wire.TypeDeliver || r.Type == wire.TypeDeliverMany) &&
		!slices.ContainsFunc(deliveries, func(d *wire.Deliver) bool { return len(d.Items) > 0 }) {
		return
	}
	for _, d := range deliveries {
		for i := range d.Items {
			d.Items[i].Birth = d.Mailbox.ID
		}
		for i, s := range d.Sessions {
			if len(s.Init) > 0 {
				a.headers[s.ID] = s.Init
			}
			d.Sessions[i].Init = a.headers[s.ID]
		}
	}
	r.Payload = m.Append(nil)
	key := archiveKey{r.Type, r.About}
	if _, known := a.first[key]; !known {
		a.first[key] = r
	}
	a.latest[key] = r
}

// findDonor returns the reply that [Lie.From] selects.
func (a *archive) findDonor(truth Reply, from string) (donor Reply, found bool) {
	if from == "" {
		donor, found = a.first[archiveKey{truth.Type, truth.About}]
	} else {
		donor, found = a.latest[archiveKey{truth.Type, from}]
	}
	return donor, found
}
