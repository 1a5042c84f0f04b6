package node

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog"
)

func TestAnswerParts(t *testing.T) {
	part := func(index byte, size uint32) []byte {
		return codec.AppendU32(codec.AppendU32(codec.AppendU64(codec.AppendU64(nil, uint64(index)), 1), 0), size)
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
			question []byte
			want     string // empty if the question is refused
		}{
			"all":            {slices.Concat(part('a', 2), part('b', 3)), "\x01aabbb"},
			"one is lacking": {slices.Concat(part('a', 2), part(lacking, 1), part('b', 3)), "\x01aa"},
			"a slow disk":    {slices.Concat(part(slow, 2), part('b', 3)), "\x01ss"},
			"truncated":      {part('a', 2)[1:], ""},
			"an empty part":  {part('a', 0), ""},
			"too many bytes": {slices.Concat(part('a', batchBytes), part('b', 1)), ""},
			"too many parts": {bytes.Repeat(part('a', 1), batchParts+1), ""},
		} {
			got, err := answerParts(&seedQuestion{payload: tt.question}, time.Second, read)
			if string(got) != tt.want || errors.Is(err, errSeedMessage) != (tt.want == "") {
				t.Errorf("%s: %.20q, %v", name, got, err)
			}
		}
	})
}
