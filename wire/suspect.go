package wire

import (
	"math"

	"github.com/sealmq/sealmq/internal/codec"
)

// The options with which a receiver finds the message that makes it crash. None is critical.
const (
	subscribeIsolates = 2 // no value
	patternIsolates   = 1 // no value
	extendAlone       = 1 // no value
	itemHistory       = 3 // of an item of a Deliver: varint failures, u8 flags

	historySuspect = 1 << 0
	historyLastTry = 1 << 1
)

// SetIsolates says that the receiver handles each message that is a [History.Suspect] alone, after an [Extend] with
// [Extend.SetAlone]. If it crashes, no other message has failed.
func (m *Subscribe) SetIsolates() { m.Options = m.Options.Set(subscribeIsolates, nil) }

// Isolates reports whether SetIsolates was called.
func (m *Subscribe) Isolates() bool { return m.Options.has(subscribeIsolates) }

// SetIsolates is [Subscribe.SetIsolates].
func (m *PatternSubscribe) SetIsolates() { m.Options = m.Options.Set(patternIsolates, nil) }

// Isolates reports whether SetIsolates was called.
func (m *PatternSubscribe) Isolates() bool { return m.Options.has(patternIsolates) }

// SetAlone says that the receiver handles nothing else until it has settled the message. If the lease runs out, the
// message has failed.
func (m *Extend) SetAlone() { m.Options = m.Options.Set(extendAlone, nil) }

// Alone reports whether SetAlone was called.
func (m *Extend) Alone() bool { return m.Options.has(extendAlone) }

// History is what the nodes know of the earlier deliveries of a message.
type History struct {
	Failures uint32
	Suspect  bool // receivers that held it have crashed repeatedly
	LastTry  bool // one more failure makes it dead
}

// SetHistory adds the history to an item.
func (it *DeliverItem) SetHistory(h History) {
	var flags byte
	if h.Suspect {
		flags |= historySuspect
	}
	if h.LastTry {
		flags |= historyLastTry
	}
	it.Options = it.Options.Set(itemHistory, append(codec.AppendUvarint(nil, uint64(h.Failures)), flags))
}

// History returns what SetHistory has added. Nodes leave out the zero history of a first delivery, and those of
// version 0.2.0 every history.
func (it *DeliverItem) History() (h History, ok bool) {
	if len(it.Options) == 0 {
		return History{}, false
	}
	r := codec.NewReader(it.Options.value(itemHistory)) // later versions may add something behind the flags
	failures, flags := r.Length(math.MaxInt32), r.U8()
	if r.Err() != nil {
		return History{}, false
	}
	return History{uint32(failures), flags&historySuspect != 0, flags&historyLastTry != 0}, true
}

func (o Options) has(number uint8) bool {
	_, ok := o.Get(number)
	return ok
}
