package machine

import (
	"sync"
	"testing"
	"time"
)

// slowWrite is a machine whose write begins with a call.
type slowWrite struct {
	*Mail
	begin func()
}

func (s slowWrite) writeRows() {
	s.begin()
	s.Mail.writeRows()
}

// A command that is written at once takes the pending changes along. Until that write is complete, the stores lack
// changes that clients have seen confirmed.
func TestWriteOutWaitsForAWriteThatIsUnderWay(t *testing.T) {
	m, log := newMail(t), testLog{now: testNow}
	session := SessionItem{sessionID(1), minutes(testNow) + 60, []byte("header")}
	apply(t, m, log.entry(
		&MailboxCreate{Principal: "ada", Items: []MailboxCreateItem{{"box.0", boxID(0)}}},
		&SessionPut{Principal: "ada", Mailbox: boxID(0), Items: []SessionItem{session}},
	))
	mb, err := m.Lookup(boxID(0))
	if err != nil {
		t.Fatal(err)
	}
	send := log.entry(&Send{
		Principal: "ada", Mailbox: boxID(0), Sessions: [][16]byte{session.ID},
		Items: []SendItem{{NotAfterMinutes: session.NotAfterMinutes}},
	})
	if _, err := m.Apply([]Entry{send}, nil, false); err != nil || !m.pending.any.Load() {
		t.Fatalf("the send is not pending: %v", err)
	}

	var reader sync.WaitGroup
	defer reader.Wait()
	read := func() {
		if err := m.WriteOut(); err != nil {
			t.Error(err)
		}
		if state, err := m.reader.MailboxState(mb.Number); err != nil || state.Ready() != 1 {
			t.Errorf("after WriteOut, the stores have %d of 1 messages: %v", state.Ready(), err)
		}
	}
	create := log.entry(&MailboxCreate{Principal: "ada", Items: []MailboxCreateItem{{"box.1", boxID(1)}}})
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err = m.run([]Entry{create}, nil, false, slowWrite{m, func() {
		reader.Go(read)
		time.Sleep(100 * time.Millisecond)
	}})
	if err != nil {
		t.Error(err)
	}
}
