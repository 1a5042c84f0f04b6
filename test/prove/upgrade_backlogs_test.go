//go:build unix

package prove

import (
	"errors"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

const (
	// backlogPart is enough messages for current nodes to read them in runs and to delete them in ranges.
	backlogPart = 3_000
	backlogSize = 4 * backlogPart
)

// Deep backlogs that the previous release has stored are drained in parts: one after the upgrade of each node, and the
// last one after "upgrade finish". Old and new replicas must have the same rows in between.
func TestBacklogsCrossAnUpgrade(t *testing.T) {
	released, present := buildPrevious(t), build(t, "../..")
	dir := filepath.Join(t.TempDir(), "cluster")
	initialize(t, released, dir, 3)
	c := openCluster(t, released, dir)
	for _, n := range c.Nodes {
		c.configure(n, patientJournal)
	}
	c.start()
	c.commands("id new prove", "grant add prove manage prove.>")
	c.newVault()
	service, backlogs := c.connect("prove"), newDeepBacklogs()
	for _, b := range backlogs {
		b.fill(t, service)
	}
	c.Binary = present
	for _, n := range c.Nodes {
		c.shutDown([]string{n.Name})
		c.start()
		for _, b := range backlogs {
			b.drainPart(t, service)
		}
		c.compareReplicas()
	}
	c.command("upgrade finish --yes")
	for _, b := range backlogs {
		b.drainPart(t, service)
		b.checkDrained(t, service)
	}
}

// deepBacklog is a mailbox whose messages have their numbers as bodies.
type deepBacklog struct {
	mailbox  string
	option   func(n int) client.SendOption
	classOf  func(n int) int // Messages of the same class must arrive in order.
	received []int
}

func newDeepBacklogs() []*deepBacklog {
	priorities := []client.Priority{client.PriorityHigh, client.PriorityNormal, client.PriorityLow}
	return []*deepBacklog{{
		mailbox: "prove.delays",
		option:  func(n int) client.SendOption { return client.After(time.Duration(500+n%400) * time.Millisecond) },
		classOf: func(n int) int { return n },
	}, {
		mailbox: "prove.keys",
		option:  func(n int) client.SendOption { return client.OrderKey(strconv.Itoa(n / 4)) },
		classOf: func(n int) int { return n / 4 },
	}, {
		mailbox: "prove.scattered",
		option:  func(n int) client.SendOption { return client.OrderKey(strconv.Itoa(n % backlogPart)) },
		classOf: func(n int) int { return n % backlogPart },
	}, {
		mailbox: "prove.priorities",
		option:  func(n int) client.SendOption { return client.WithPriority(priorities[n%3]) },
		classOf: func(n int) int { return n % 3 },
	}}
}

// isSortedWithin reports whether the numbers of each class are in ascending order.
func isSortedWithin(numbers []int, classOf func(int) int) bool {
	last := map[int]int{}
	for _, n := range numbers {
		if n < last[classOf(n)] {
			return false
		}
		last[classOf(n)] = n
	}
	return true
}

func (b *deepBacklog) fill(t *testing.T, c *client.Client) {
	_, err := c.CreateMailbox(t.Context(), b.mailbox)
	must(t, err)
	sender := c.Sender(b.mailbox, client.InFlight(1))
	for n := range backlogSize {
		sender.Send(t.Context(), []byte(strconv.Itoa(n)), b.option(n))
	}
	must(t, sender.Flush(t.Context()))
}

func (b *deepBacklog) drainPart(t *testing.T, c *client.Client) {
	for left := backlogPart; left > 0; {
		messages, err := c.Receive(t.Context(), b.mailbox, client.Max(min(left, 250)), client.Wait(20*time.Second))
		if err != nil || len(messages) == 0 {
			t.Fatalf("%s delivers nothing after %d messages: %v", b.mailbox, len(b.received), err)
		}
		for _, m := range messages {
			n, err := strconv.Atoi(string(m.Body))
			must(t, err)
			b.received = append(b.received, n)
		}
		must(t, errors.Join(c.AckAll(t.Context(), messages...)...))
		left -= len(messages)
	}
}

func (b *deepBacklog) checkDrained(t *testing.T, c *client.Client) {
	if !isSortedWithin(b.received, b.classOf) {
		t.Errorf("%s has delivered messages out of order", b.mailbox)
	}
	if distinct := len(slices.Compact(slices.Sorted(slices.Values(b.received)))); distinct != backlogSize {
		t.Errorf("%s has delivered %d of %d messages", b.mailbox, distinct, backlogSize)
	}
	box, err := c.ShowMailbox(t.Context(), b.mailbox)
	must(t, err)
	if box.Ready+box.Leased+box.Bytes > 0 {
		t.Errorf("%s is not empty: %+v", b.mailbox, box)
	}
}
