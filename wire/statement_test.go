package wire

import (
	"bytes"
	"testing"
)

// The methods that set the options of topics, grants, renewals and extensions produce the bytes of the vectors.
func TestOptionsOfStatementVectors(t *testing.T) {
	topic := &MailboxList{Prefix: "orders.", Limit: 9}
	topic.SetTopic("orders.>")
	own := &GrantAdd{Subject: "p.*", Actions: ActionManage}
	own.SetResource(OwnName)
	set := &MailboxSet{Name: "ada", ID: [16]byte(bytes.Repeat([]byte{0x1d}, 16)),
		Settings: []SettingValue{{Setting: SettingKeysLast, Value: KeysLastTTL}}}
	set.SetExtension([]byte{0xe1, 0xe1})

	byName := map[string][]byte{}
	for _, v := range vectors(t) {
		byName[v.name] = v.bytes
	}
	hello := new(HelloReply)
	if err := hello.Decode(byName["hello reply"]); err != nil || hello.UrgentRenewal() {
		t.Fatalf("a plain reply has an urgent renewal: %v", err)
	}
	hello.SetUrgentRenewal()
	for name, m := range map[string]Message{
		"mailbox list of a topic": topic, "grant add for the own name": own, "mailbox set with an extension": set,
		"hello reply with an urgent renewal": hello,
	} {
		if got := m.Append(nil); !bytes.Equal(got, byName[name]) {
			t.Errorf("%s: got %x, want %x", name, got, byName[name])
		}
		if err := m.Decode(byName[name]); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if topic.Topic() != "orders.>" || own.ExactResource() != OwnName || !hello.UrgentRenewal() {
		t.Errorf("the options come back as %q, %q, %v", topic.Topic(), own.ExactResource(), hello.UrgentRenewal())
	}
}

// Released clients must be able to read replies that have these options.
func TestOptionsInRepliesAreNotCritical(t *testing.T) {
	wanted, resolved, info, item := new(MailboxWanted), new(ResolveReply), new(MailboxInfo), new(KeyRecordItem)
	for tag, c := range map[uint8]struct {
		options *Options
		m       interface {
			SetExtension([]byte)
			Extension() []byte
		}
	}{
		2: {&wanted.Options, wanted}, 19: {&resolved.Options, resolved}, 21: {&info.Options, info},
		1: {&item.Options, item},
	} {
		if c.m.SetExtension(nil); len(*c.options) != 0 {
			t.Errorf("%T has an option without an extension", c.m)
		}
		if c.m.SetExtension([]byte("signed")); (*c.options)[0].Tag != tag || string(c.m.Extension()) != "signed" {
			t.Errorf("%T has the options %v", c.m, *c.options)
		}
	}
	g := Grant{Subject: "p.*"}
	if g.SetResource(OwnName); g.Resource != "p.*.>" || g.Options[0].Tag != 3 || g.ExactResource() != OwnName {
		t.Errorf("the listed grant is %+v", g)
	}
}

func TestCoversOwnName(t *testing.T) {
	for mailbox, want := range map[string]bool{
		"p.ann": true, "p.ann.a.b": true, "p.ann2": false, "p.an": false, "p": false, "x.p.ann": false,
	} {
		if Covers(OwnName, "p.ann", mailbox) != want {
			t.Errorf("%s: want %v", mailbox, want)
		}
	}
	for name, want := range map[string]bool{"p.ann.lee": true, "p.ann": false, "q.ann.lee": false} {
		if LiesBelow(name, "p.*") != want {
			t.Errorf("%s lies below p.*: want %v", name, want)
		}
	}
}
