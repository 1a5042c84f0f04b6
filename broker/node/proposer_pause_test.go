package node

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

func TestPointLiesAloneAtItsPause(t *testing.T) {
	for name, test := range map[string]struct {
		term uint64 // The fake log puts every entry into term 0.
		wait time.Duration
		want error
	}{
		"in time":         {},
		"in another term": {term: 1, want: ErrNotLeader},
		"too late":        {wait: 2 * time.Second, want: errPauseOver},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log fakeLog
			p := log.proposer(1 << 20)
			defer p.close()
			p.addNow(Command{say("before"), Nobody{}})
			paused, _ := p.beginPause(time.Second)
			p.addNow(Command{say("after"), Nobody{}})
			synctest.Wait()
			log.answer(0, 1, machine.CodeOK, nil)
			if time.Sleep(time.Second / 2); log.len() != 1 {
				t.Errorf("%s: %d entries have left during the pause", name, log.len())
			}
			time.Sleep(test.wait)
			go func() {
				command := func(id [16]byte) appender { return &machine.Point{ID: id} }
				_, err := backupPause{paused, command, test.term}.CommitPoint(t.Context(), [16]byte{})
				if !errors.Is(err, test.want) {
					t.Errorf("%s: %v", name, err)
				}
			}()
			for i := 1; i < 3; i++ {
				time.Sleep(time.Second)
				log.answer(i, 1, machine.CodeOK, nil)
			}
			var point []byte
			if test.wait == 0 {
				point = new(machine.Point).Append(nil)
			}
			for i, want := range [][]byte{[]byte("before"), point, []byte("after")} {
				got := log.entries[i].data
				if !bytes.Equal(got, append(machine.AppendEntryHeader(nil, 1, 7), want...)) {
					t.Errorf("%s: entry %d is %q", name, i, got)
				}
			}
		})
	}
}
