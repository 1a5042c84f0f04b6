package machine

import (
	"crypto/sha256"
	"testing"
)

// Commands of one entry see each other's labels, and the deletion of a mailbox leaves none of them behind.
func TestLabelsInOneEntry(t *testing.T) {
	m, log := newMail(t), testLog{now: testNow}
	box := MailboxWithKeys{MailboxCreateItem: MailboxCreateItem{"a.box", boxID(1)}, Record: []byte("record")}
	put := func(previous, next string) command {
		return &LabelsPut{"ada", box.ID, id32(4), sha256.Sum256([]byte(previous)), []byte(next)}
	}
	want := func(labels string, outcomes []Outcome, codes ...Code) {
		t.Helper()
		for i, o := range outcomes {
			if o.Code != codes[i] {
				t.Errorf("command %d: %v, want %v", i, o.Code, codes[i])
			}
		}
		if got, err := written(t, m).Labels(1); err != nil || string(got) != labels {
			t.Errorf("the labels are %q, want %q: %v", got, labels, err)
		}
	}
	run := func(commands ...command) []Outcome { return apply(t, m, log.entry(commands...))[0] }
	run(&Raise{3})
	want("", run(&CreateWithKeys{"ada", id32(4), nil, []MailboxWithKeys{box}}, put("", "a")), CodeOK, CodeUnsupported)
	run(&Raise{levelLabels})
	want("c", run(put("", "a"), put("", "a"), put("", "b"), put("a", "c")), CodeOK, CodeOK, CodePrecondition, CodeOK)
	want("", run(put("c", "d"), &MailboxDelete{"ada", box.ID}, put("d", "e")), CodeOK, CodeOK, CodeNoMailbox)
}
