package clustertest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestMailboxCreate(t *testing.T) {
	c := Common.Get(t)
	c.Grant(t, "maker", wire.ActionManage, "make.>")
	c.Grant(t, "maker2", wire.ActionManage, "make.>")
	names := map[uint16][]string{}
	for i := 0; len(names[1]) < 3 || len(names[2]) < 3; i++ {
		name := fmt.Sprintf("make.b%d", i)
		names[c.GroupOf(name)] = append(names[c.GroupOf(name)], name)
	}
	one := names[1]
	conn := c.Leading(t, "maker", one[0])
	first := Random16()
	m := &wire.MailboxCreate{Items: []wire.MailboxNew{
		{Name: one[0], ID: first}, {Name: names[2][0], ID: Random16()}, {Name: one[1], ID: Random16()},
		{Name: "other.box", ID: Random16()},
	}}
	create := func(conn *Conn, m *wire.MailboxCreate) (all []wire.Code) {
		t.Helper()
		for _, item := range Expect[*wire.MailboxCreateReply](t, conn.Call(m)).Items {
			all = append(all, item.Code)
		}
		return all
	}
	want := []wire.Code{wire.CodeOK, wire.CodeBadRequest, wire.CodeOK, wire.CodePermissionDenied}
	if c.GroupOf("other.box") != 1 {
		want[3] = wire.CodeBadRequest
	}
	if got := create(conn, m); !slices.Equal(got, want) {
		t.Errorf("create: %v, not %v", got, want)
	}
	if got := create(conn, m); !slices.Equal(got, want) {
		t.Errorf("create again: %v", got)
	}
	other := c.Leading(t, "maker2", one[0])
	for _, x := range []struct {
		conn *Conn
		item wire.MailboxNew
		code wire.Code
	}{
		{conn, wire.MailboxNew{Name: one[0], ID: Random16()}, wire.CodeExists},
		{conn, wire.MailboxNew{Name: one[2], ID: first}, wire.CodeExists},
		{other, wire.MailboxNew{Name: one[0], ID: first}, wire.CodeExists},
	} {
		if got := create(x.conn, &wire.MailboxCreate{Items: []wire.MailboxNew{x.item}}); !slices.Equal(got,
			[]wire.Code{x.code}) {
			t.Errorf("%s: %v, not %v", x.item.Name, got, x.code)
		}
	}
	Refused(t, conn.Call(&wire.MailboxDelete{Name: one[0], ID: Random16()}), wire.CodeMailboxGone)
	Expect[*wire.Done](t, conn.Call(&wire.MailboxDelete{Name: one[0], ID: first}))
	Refused(t, conn.Call(&wire.MailboxDelete{Name: one[0], ID: first}), wire.CodeNotFound)
}

func TestMailboxListIsMergedAndPaged(t *testing.T) {
	c := Common.Get(t)
	c.Grant(t, "lister", wire.ActionManage, "list.>")
	byGroup := map[uint16]*wire.MailboxCreate{1: {}, 2: {}}
	var all []string
	long := strings.Repeat("x", 200)
	for i := range 300 {
		name := fmt.Sprintf("list.%s.b%03d", long, i)
		all = append(all, name)
		m := byGroup[c.GroupOf(name)]
		m.Items = append(m.Items, wire.MailboxNew{Name: name, ID: Random16()})
	}
	for group, m := range byGroup {
		conn := c.Dial(t, c.LeaderOf(t, group), "lister")
		Expect[*wire.MailboxCreateReply](t, conn.Call(m))
	}
	for _, node := range c.Names {
		conn := c.Dial(t, node, "lister")
		Eventually(t, "all mailboxes on "+node, func() bool {
			reply := Expect[*wire.MailboxListReply](t, conn.Call(&wire.MailboxList{Prefix: "list.", Limit: 1024}))
			return len(reply.Items) == len(all)
		})
		var got []string
		m := &wire.MailboxList{Prefix: "list.", Limit: 70}
		for {
			reply := Expect[*wire.MailboxListReply](t, conn.Call(m))
			for i := range reply.Items {
				got = append(got, reply.Items[i].Name)
			}
			if m.After = reply.Next; m.After == "" {
				break
			}
		}
		if !slices.Equal(got, all) {
			t.Errorf("%s lists %d mailboxes, not the %d that are there", node, len(got), len(all))
		}
	}
	conn := c.Dial(t, "n1", "lister")
	if reply := Expect[*wire.MailboxListReply](t, conn.Call(&wire.MailboxList{Prefix: "list.", Limit: 1024,
		Group: 1})); len(reply.Items) != len(byGroup[1].Items) {
		t.Errorf("group 1 alone lists %d", len(reply.Items))
	}
}

// TestRefusedMailboxKeepsNoSecret checks that a node does not keep a secret for a mailbox that it did not create.
func TestRefusedMailboxKeepsNoSecret(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "secretive", "secret.box")
	conn := c.Leading(t, "secretive", "secret.box")
	group := c.GroupOf("secret.box")
	leader := c.Node(c.LeaderOf(t, group))
	other := Random16()
	reply := Expect[*wire.MailboxCreateReply](t, conn.Call(&wire.MailboxCreate{Items: []wire.MailboxNew{
		{Name: "secret.box", ID: other}, {Name: "secret.box", ID: box.ID},
	}}))
	if reply.Items[0].Code != wire.CodeExists || reply.Items[1].Code != wire.CodeOK {
		t.Errorf("create: %v", reply.Items)
	}
	if leader.HasKey(group, other) || !leader.HasKey(group, box.ID) {
		t.Error("there is not a secret for the mailbox that is there, and for it only")
	}
}
