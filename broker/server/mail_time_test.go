package server

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
)

// jumpedGroup is a group whose clock has jumped by an hour, and whose log does not have the jump yet.
type jumpedGroup struct{ Group }

func (jumpedGroup) NowMillis() int64          { return 1000 + time.Hour.Milliseconds() }
func (jumpedGroup) Clock() *storage.Clock     { return new(storage.Clock) }
func (jumpedGroup) TimeState() node.TimeState { return node.TimeState{Held: time.Hour} }

func TestJumpIsHeldBeforeItIsInTheLog(t *testing.T) {
	if got := confirmedNow(jumpedGroup{}); got != 1000 {
		t.Errorf("the confirmed time is %d", got)
	}
}
