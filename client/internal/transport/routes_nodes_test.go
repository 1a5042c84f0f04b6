package transport

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailingNodeComesLastForFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, second, third := &Node{failed: io.EOF, failedAt: time.Now()}, new(Node), new(Node)
		nodes := []*Node{failed, second, third}
		time.Sleep(4 * time.Second)
		if !slices.Equal(failingLast(nodes), []*Node{second, third, failed}) {
			t.Error("after 4 s, the node does not follow the others")
		}
		time.Sleep(time.Second)
		if !slices.Equal(failingLast(nodes), nodes) {
			t.Error("after 5 s, the node does not have its place again")
		}
	})
}
