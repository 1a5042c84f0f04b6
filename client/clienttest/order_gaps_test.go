package clienttest_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/wire"
)

// explains waits until the findings of explain match a pattern, and the mailbox has some troubles.
func (s *service) explains(troubles wire.Troubles, pattern string) {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		c := sure(s.ExplainMailbox(s.t.Context(), "box"))
		text := fmt.Sprint(doctor.Explain(&doctor.Mailbox{Condition: c}))
		if c.Troubles&troubles == troubles && regexp.MustCompile(pattern).MatchString(text) {
			return
		}
		if time.Since(began) > time.Minute {
			s.t.Fatalf("%v: %s\nwant %v: %s", c.Troubles.Names(), text, troubles.Names(), pattern)
		}
	}
}

func TestHeldKeyThroughItsDeadlines(t *testing.T) { holdThroughDeadlines(t, wire.OrderByKey) }

func TestHeldMailboxThroughItsDeadlines(t *testing.T) { holdThroughDeadlines(t, wire.OrderStrict) }

func holdThroughDeadlines(t *testing.T, order uint64) {
	ann, sam := annAndSam(t, client.TTLSetting(2*oneDay), client.Setting{Setting: wire.SettingOrder, Value: order})
	ctx, cluster, key := t.Context(), ann.cluster, client.OrderKey("k")
	sam.send("create", key)
	sam.send("pay", key)
	sure(0, sure(ann.Receive(ctx, "box"))[0].Nack(ctx, client.Final()))
	ann.explains(wire.TroubleHeldKey, "it is deleted at .* message 2 expires behind it at .* becomes a dead letter")
	cluster.Advance(3 * oneDay)
	ann.explains(0, "2 dead letter")
	cluster.Advance(12 * oneDay)
	sam.send("ship", key)
	ann.explains(wire.TroubleOrderGap, "the last was message 1 ")
	if box := sure(ann.ShowMailbox(ctx, "box")); box.HeldKeys != 0 || box.Ready != 1 || box.Dead != 1 {
		t.Fatalf("a message that nobody has seen holds the key: %+v", box)
	}

	sure(ann.Requeue(ctx, "box", 2))
	if c := sure(ann.ExplainMailbox(ctx, "box")); c.Troubles&wire.TroubleHeldKey != 0 {
		t.Fatalf("a requeued message that opens counts as holding its key: %+v", c)
	}

	export := ann.export()
	sure(0, ann.DeleteMailbox(ctx, "box"))
	sure(0, ann.imports(export, ann.id().Fingerprint()))
	cluster.Advance(2 * time.Minute)
	for _, body := range []string{"pay", "ship"} {
		m := sure(ann.Receive(ctx, "box", client.Wait(time.Minute)))[0]
		if string(m.Body) != body || !m.AfterGap || m.Attempt != 1 {
			t.Fatalf("got %q in attempt %d, with AfterGap %t", m.Body, m.Attempt, m.AfterGap)
		}
		sure(0, m.Ack(ctx))
	}

	sure(ann.SetMailbox(ctx, "box", client.Setting{Setting: wire.SettingMaxMessages, Value: 2}))
	ann.send("remind", key, client.After(oneDay))
	ann.send("brief", key, client.TTL(time.Hour))
	ann.explains(wire.TroubleFull, "it is due by .* expires behind it at .* is deleted.*held_room")
}

func TestRequeuedMessageWithAShortTTLHoldsItsKey(t *testing.T) {
	ann, sam := annAndSam(t)
	ctx, key := t.Context(), client.OrderKey("k")
	sam.send("create", key, client.TTL(time.Hour))
	sam.send("pay", key)
	sure(0, sure(ann.Receive(ctx, "box"))[0].Nack(ctx, client.Final()))
	ann.cluster.Advance(2 * time.Hour)
	sure(ann.Requeue(ctx, "box", 1))
	_, err := ann.Receive(ctx, "box")
	wantCode(t, err, client.CodeExpired)
	ann.explains(wire.TroubleHeldKey, "ordinary receivers refuse it.*1 delayed")
}

// The last message of a key expires before the export or after it. The next one is sent after the import.
func TestOpenGapSurvivesAnImport(t *testing.T) {
	for _, order := range []uint64{wire.OrderByKey, wire.OrderStrict} {
		for _, beforeExport := range []bool{true, false} {
			t.Run(fmt.Sprint(order, beforeExport), func(t *testing.T) {
				inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
					ann, sam := signingAnn(t, cluster)
					sure(ann.SetMailbox(t.Context(), "box", client.Setting{Setting: wire.SettingOrder, Value: order}))
					importOpenGap(t, ann, sam, beforeExport)
				})
			})
		}
	}
}

func importOpenGap(t *testing.T, ann, sam *service, beforeExport bool) {
	ctx, key := t.Context(), client.OrderKey("k")
	sam.send("create", key)
	sam.send("pay", key, client.TTL(time.Hour))
	export := ann.export()
	ann.cluster.Advance(2 * time.Hour)
	ann.explains(wire.TroubleOrderGap, "the last was message 2 ")
	if beforeExport {
		export = ann.export()
	}
	sure(0, ann.DeleteMailbox(ctx, "box"))
	for _, body := range []string{"ship", "close"} { // The second import must not open the gap again.
		sure(0, ann.imports(export, ann.id().Fingerprint()))
		if body == "ship" {
			ann.gets("create")
		}
		sam.send(body, key)
		m := sure(ann.Receive(ctx, "box"))[0]
		if string(m.Body) != body || m.AfterGap != (body == "ship") {
			t.Errorf("got %q with AfterGap %t", m.Body, m.AfterGap)
		}
		sure(0, m.Ack(ctx))
	}
	if !beforeExport {
		ann.explains(wire.TroubleOrderGap, "the last was skipped by an import")
	}
}
