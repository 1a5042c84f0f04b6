package console

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// A mailboxRow has what the list shows of a mailbox. It is small, because a scan keeps one for every mailbox.
type mailboxRow struct {
	Name, Owner                                string
	Ready, Behind, Leased, Parked, Dead, Bytes uint64
	Oldest                                     time.Time
	Paused                                     bool
}

func mailboxRowOf(m *client.Mailbox) mailboxRow {
	return mailboxRow{m.Name, m.Owner, m.Ready, m.Behind, m.Leased, m.Parked, m.Dead, m.Bytes, m.Oldest,
		slices.ContainsFunc(m.Settings, isPause)}
}

func isPause(s client.Setting) bool { return s.Setting == wire.SettingPause && s.Value != 0 }

var mailboxList = listSpec[mailboxRow]{
	matches: func(m *mailboxRow, s search) bool { return s.findsMailbox(m.Name) },
	columns: []column[mailboxRow]{
		ascending("name", func(m *mailboxRow) string { return m.Name }),
		ascending("owner", func(m *mailboxRow) string { return m.Owner }),
		descending("ready", func(m *mailboxRow) uint64 { return m.Ready }),
		descending("behind", func(m *mailboxRow) uint64 { return m.Behind }),
		descending("leased", func(m *mailboxRow) uint64 { return m.Leased }),
		descending("delayed", func(m *mailboxRow) uint64 { return m.Parked }),
		descending("dead", func(m *mailboxRow) uint64 { return m.Dead }),
		descending("size", func(m *mailboxRow) uint64 { return m.Bytes }),
		descending("age", func(m *mailboxRow) int64 {
			if m.Oldest.IsZero() {
				return -1 << 63
			}
			return -m.Oldest.UnixMilli()
		}),
	},
}

var unhealthyList = listSpec[client.Condition]{
	matches: func(c *client.Condition, s search) bool { return s.findsMailbox(c.Name) },
	columns: []column[client.Condition]{
		descending("age", func(c *client.Condition) uint64 { return c.WaitedMillis }),
		ascending("name", func(c *client.Condition) string { return c.Name }),
		descending("ready", func(c *client.Condition) uint64 { return c.Ready }),
		descending("behind", func(c *client.Condition) uint64 { return c.Ordering().Behind }),
		descending("dead", func(c *client.Condition) uint64 { return c.Dead }),
	},
}

// findsMailbox is like finds, but also understands a pattern that ends with ">".
func (s search) findsMailbox(name string) bool {
	if strings.HasSuffix(string(s), ">") {
		return wire.Matches(string(s), name)
	}
	return s.finds(name)
}

var namePrefix = regexp.MustCompile(`^[a-z0-9._-]{0,255}`)

// listMailboxes returns a page of the list. next is the name after which the plain list continues.
//
// The nodes list mailboxes only by prefix and in the order of their names, so other searches and orders use a shared
// scan. The first names that begin with the search are always read afresh, and replace those of the scan.
func (v *visit) listMailboxes() (list listView[mailboxRow], next string, _ error) {
	prefix, after := namePrefix.FindString(string(v.search())), ""
	plain := v.search() == "" && (v.Get("sort") == "" || v.Get("sort") == "name")
	if plain {
		after = v.Get("after")
	}
	// Every group reads a whole page, and the pages of the iterator are much larger than ours.
	boxes, next, err := v.Client.ListMailboxes(v.ctx, prefix, after, pageSize)
	if err != nil {
		return list, "", err
	}
	var fresh []mailboxRow
	for i := range boxes {
		fresh = append(fresh, mailboxRowOf(&boxes[i]))
	}
	if plain || prefix == "" && next == "" {
		return mailboxList.view(v, fresh), next, nil
	}
	scanned := v.console.lists.mailboxes.get(v, time.Second, v.scanMailboxes)
	all := scanned.Value
	from, _ := slices.BinarySearchFunc(all, prefix, func(m mailboxRow, name string) int {
		return strings.Compare(m.Name, name)
	})
	to := from
	for to < len(all) && strings.HasPrefix(all[to].Name, prefix) && (next == "" || all[to].Name <= next) {
		to++
	}
	list = mailboxList.view(v, all[:from], fresh, all[to:])
	list.Source = &scanned
	return list, "", nil
}

func (v *visit) scanMailboxes(ctx context.Context) (all []mailboxRow, _ error) {
	for box, err := range v.Client.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return nil, err
		}
		all = append(all, mailboxRowOf(&box))
	}
	return all, nil
}

// unhealthyPreview is the number of unhealthy mailboxes above the list of all.
const unhealthyPreview = 8

func showMailboxes(v *visit) (err error) {
	if err := v.needQuorum(); err != nil {
		return err
	}
	d := struct {
		*visit
		All       listView[mailboxRow]
		Next      string
		Scan      scan[*client.Survey]
		Troubles  map[string]wire.Troubles
		Unhealthy listView[client.Condition]
	}{visit: v, Troubles: map[string]wire.Troubles{}}
	onlyUnhealthy := v.Get("only") != ""
	if onlyUnhealthy {
		// This request only shows that the session still has access.
		_, _, err = v.Client.ListMailboxes(v.ctx, "", "", 1)
	} else {
		d.All, d.Next, err = v.listMailboxes()
	}
	if err != nil {
		return err
	}
	var conditions []client.Condition
	if d.Scan = v.unhealthy(); d.Scan.Value != nil {
		conditions = d.Scan.Value.First
	}
	for _, c := range conditions {
		d.Troubles[c.Name] = c.Troubles
	}
	d.Unhealthy = unhealthyList.view(v, conditions)
	if !onlyUnhealthy {
		d.Unhealthy.Rows, d.Unhealthy.Skip = cut(d.Unhealthy.Rows, 0, unhealthyPreview)
	}
	return v.show("mailboxes", "Mailboxes", d)
}
