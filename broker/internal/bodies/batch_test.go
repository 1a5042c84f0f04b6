package bodies

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/raftlog"
)

func TestAnswerParts(t *testing.T) {
	part := func(index byte, size uint32) []peerrpc.EntryPart {
		return []peerrpc.EntryPart{{Index: uint64(index), Term: 1, Size: size}}
	}
	const lacking, slow = '-', 's'
	read := func(_ uint16, index, _ uint64, _, size int) ([]byte, error) {
		switch index {
		case lacking:
			return nil, raftlog.ErrNotFound
		case slow:
			time.Sleep(time.Second)
		}
		return bytes.Repeat([]byte{byte(index)}, size), nil
	}
	synctest.Test(t, func(t *testing.T) {
		for name, tt := range map[string]struct {
			question []peerrpc.EntryPart
			want     string // empty if the question is refused
		}{
			"all":            {slices.Concat(part('a', 2), part('b', 3)), "aabbb"},
			"one is lacking": {slices.Concat(part('a', 2), part(lacking, 1), part('b', 3)), "aa"},
			"a slow disk":    {slices.Concat(part(slow, 2), part('b', 3)), "ss"},
			"an empty part":  {part('a', 0), ""},
			"too many bytes": {slices.Concat(part('a', peerrpc.MaxPartsBytes), part('b', 1)), ""},
		} {
			call := &peerrpc.EntryParts{Parts: tt.question}
			err := answerParts(call, time.Second, read)
			if string(call.Reply) != tt.want || errors.Is(err, peerrpc.ErrMalformed) != (tt.want == "") {
				t.Errorf("%s: %.20q, %v", name, call.Reply, err)
			}
		}
	})
}
