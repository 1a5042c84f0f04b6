package rest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// The conformance suite has the cases with a restore.
func TestStepsAndCancelling(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"steps": testSteps, "invalid steps": testInvalidSteps, "cancel": testCancel, "no restore": testNoRestore,
	})
}

func testSteps(t *testing.T, f fixture) {
	f.billing.create("steps.in", "")
	f.billing.create("steps.out.a", "")
	f.shop.create("steps.back", "")
	sent := f.shop.send("steps.in", "order", "Sealmq-Reply-To", "steps.back")
	m := f.billing.receive("steps.in", 1)[0]
	equal(t, "the inbox key", m.InboxKey, "steps.in shop "+sent.ID)
	step := []string{"Sealmq-Step", m.StepOrigin + " bill 17"}

	first, second := f.billing.send("steps.out.a", "at 1", step...), f.billing.send("steps.out.a", "at 2", step...)
	batch := fmt.Sprintf(`{"messages":[{"text":"at 3","step":%q}]}`, step[1])
	third := f.billing.call(200, "POST /v1/mailboxes/steps.out.a/batch", batch, asJSON...).Items[0]
	fourth := f.billing.call(200, topic("steps.out.*"), "at 4", step...).Items[0]
	equal(t, "the first send", list(first.Duplicate, first.Differs), list(false, false))
	for _, again := range []document{second, third, fourth} {
		equal(t, "a repeat", list(again.ID, again.Duplicate, again.Differs), list(first.ID, true, true))
	}
	peeked := f.billing.call(200, "GET /v1/mailboxes/steps.out.a/messages", "").Items[0]
	out := f.billing.receive("steps.out.a", 1)[0]
	equal(t, "the output", list(string(out.Body), out.InboxKey), list("at 1", peeked.InboxKey))
	if !strings.HasPrefix(out.InboxKey, "steps.out.a billing t-") {
		t.Errorf("the inbox key of the step is %q", out.InboxKey)
	}

	for _, body := range []string{"reply 1", "reply 2"} {
		f.billing.call(200, "POST /v1/messages/"+m.Handle+"/reply", body, step...)
	}
	equal(t, "the replies", bodies(f.shop.receive("steps.back", 1)), list("reply 1"))
}

func testInvalidSteps(t *testing.T, f fixture) {
	f.billing.create("invalid", `"opens":"large"`)
	f.shop.send("invalid", "order")
	origin := f.billing.receive("invalid", 1)[0].StepOrigin
	const path = "POST /v1/mailboxes/invalid/"
	for _, wrong := range []string{origin, "bill", "s1.AAAA bill", origin + " " + strings.Repeat("x", 256)} {
		says(t, f.billing.call(400, path+"messages", "x", "Sealmq-Step", wrong), "bad_request", "step")
	}
	step := origin + " bill"
	f.billing.call(400, path+"messages", "x", "Sealmq-Step", step, "Idempotency-Key", "k")
	f.billing.call(400, path+"messages", strings.Repeat("x", 2<<20), "Sealmq-Step", step)
	f.billing.call(400, path+"request", "x", "Sealmq-Step", step, "Sealmq-Reply-To", "other")
	f.billing.call(400, path+"batch", `{"messages":[{"text":"x"}]}`, append(asJSON, "Sealmq-Step", step)...)
	equal(t, "the stored steps", f.billing.show("invalid").Ready, 0)
}

func testCancel(t *testing.T, f fixture) {
	f.billing.create("reminders", "")
	cancel := func(s service, status int, selection string) document {
		return s.call(status, "POST /v1/mailboxes/reminders/scheduled/cancel", selection, asJSON...)
	}
	own, due := f.shop.send("reminders", "a", "Sealmq-Delay", "1h").ID, f.shop.send("reminders", "b").ID
	foreign := mustSend(t, f.native, "reminders", "c", client.After(time.Hour)).ID
	d := cancel(f.shop, 200, fmt.Sprintf(`{"ids":[%q,%[1]q,%q,%q]}`, own, due, foreign))
	equal(t, "by ID", list(d.Messages, d.Missing), list(1, 2))

	seq := f.billing.call(200, "GET /v1/mailboxes/reminders/messages?state=delayed", "").Items[0].Seq
	d = cancel(f.billing, 200, fmt.Sprintf(`{"seqs":[%q,"999"]}`, seq))
	equal(t, "by number", list(d.Messages, d.Missing), list(1, 1))
	left := f.billing.show("reminders")
	equal(t, "what is left", list(left.Ready, left.Delayed), list(1, 0))

	for _, wrong := range []string{`{}`, `{"ids":["00"]}`, `{"ids":[]}`, `{"ids":["` + own + `"],"seqs":["1"]}`} {
		cancel(f.shop, 400, wrong)
	}
}

func testNoRestore(t *testing.T, f fixture) {
	equal(t, "the answer", strings.TrimSpace(f.shop.call(200, "GET /v1/restore", "").text),
		`{"kind":"LastRestore","incarnation":"1","restored_at":null,"recovery_point":null,"exact":false}`)
}
