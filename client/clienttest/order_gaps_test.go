package clienttest_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/doctor"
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
	ann, sam := annAndSam(t, client.LifeSetting(2*oneDay), client.Setting{Setting: wire.SettingOrder, Value: order})
	ctx, cluster, key := t.Context(), ann.cluster, client.OrderKey("k")
	sam.send("create", key)
	sam.send("pay", key)
	sure(0, sure(ann.Receive(ctx, "box"))[0].Nack(ctx, client.Final()))
	ann.explains(wire.TroubleHeldKey, "it is deleted at .* message 2 expires behind it at .* becomes a dead letter")
	cluster.Advance(3 * oneDay)
	ann.explains(0, "2 dead letter")
	cluster.Advance(12 * oneDay)
	sam.send("ship", key)
	ann.explains(wire.TroubleHeldKey|wire.TroubleOrderGap, "dead letter 2 holds .* the last was message 1 ")

	sure(ann.Requeue(ctx, "box", 2))
	_, err := ann.Receive(ctx, "box")
	wantCode(t, err, client.CodeExpired)
	ann.explains(wire.TroubleHeldKey, "ordinary receivers refuse it.*1 delayed")

	export := ann.export()
	sure(0, ann.DeleteMailbox(ctx, "box"))
	sure(0, ann.imports(export, ann.id().Fingerprint()))
	cluster.Advance(2 * time.Minute)
	for _, body := range []string{"pay", "ship"} {
		m := sure(ann.Receive(ctx, "box", client.Expired(), client.Wait(time.Minute)))[0]
		if string(m.Body) != body || m.AfterGap != (body == "pay") || m.Attempt != 1 {
			t.Fatalf("got %q in attempt %d, with AfterGap %t", m.Body, m.Attempt, m.AfterGap)
		}
		sure(0, m.Ack(ctx))
	}

	sure(ann.SetMailbox(ctx, "box", client.Setting{Setting: wire.SettingMaxMessages, Value: 2}))
	ann.send("remind", key, client.After(oneDay))
	ann.send("brief", key, client.TTL(time.Hour))
	ann.explains(wire.TroubleFull, "it is due by .* expires behind it at .* is deleted.*held_room")
}
