package roundtrip

import (
	"bytes"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

func TestOnlyTheExpectedReplyOrAFailureIsAnAnswer(t *testing.T) {
	pong := wire.AppendFrame(nil, 1, &wire.Pong{TimeMillis: 7})
	for name, c := range map[string]struct {
		answer          []byte
		time            int64
		refused, failed bool
	}{
		"the reply":     {answer: pong, time: 7},
		"a failure":     {answer: wire.AppendFrame(nil, 1, &wire.Failure{Code: wire.CodeNotLeader}), refused: true},
		"another reply": {answer: wire.AppendFrame(nil, 1, new(wire.Done)), failed: true},
		"half a frame":  {answer: pong[:len(pong)-1], failed: true},
	} {
		var sent bytes.Buffer
		var reply wire.Pong
		refused, err := Call(&sent, wire.NewFrameReader(bytes.NewReader(c.answer)), new(wire.Ping), &reply)
		if (refused != nil) != c.refused || (err != nil) != c.failed || reply.TimeMillis != c.time {
			t.Errorf("%s: got %+v, %v and %v", name, reply, refused, err)
		}
		if !bytes.Equal(sent.Bytes(), wire.AppendFrame(nil, 1, new(wire.Ping))) {
			t.Errorf("%s: the request was %x", name, sent.Bytes())
		}
	}
}
