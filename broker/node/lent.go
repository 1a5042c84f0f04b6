package node

import (
	"fmt"
	"net"
	"time"
)

// Lend returns a temporary listener that accepts connections from l. Closing lent interrupts its Accept but leaves l
// open. After closing lent, call returned to make l usable again.
func Lend(l net.Listener) (lent net.Listener, returned func()) {
	return lentListener{l}, func() { lentListener{l}.setAcceptDeadline(time.Time{}) }
}

type lentListener struct{ net.Listener }

func (l lentListener) Close() error { return l.setAcceptDeadline(time.Unix(1, 0)) }

// setAcceptDeadline sets the deadline of the underlying listener. It fails if that has no deadlines.
func (l lentListener) setAcceptDeadline(t time.Time) error {
	if d, ok := l.Listener.(interface{ SetDeadline(time.Time) error }); ok {
		return d.SetDeadline(t)
	}
	return fmt.Errorf("a listener of type %T does not support deadlines", l.Listener)
}
