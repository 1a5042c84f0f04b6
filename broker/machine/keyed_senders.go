package machine

// senderCounts counts the keyed ids of each sender in a window. Ids come in runs of one sender, and only the end of a
// run costs a lookup.
type senderCounts struct {
	of   map[[16]byte]int
	last [16]byte
	run  int // ids of last that are not in of yet
}

func (s *senderCounts) add(sender [16]byte) {
	if sender != s.last {
		s.endRun()
		s.last = sender
	}
	s.run++
}

func (s *senderCounts) endRun() {
	if s.run == 0 {
		return
	}
	if s.of == nil {
		s.of = map[[16]byte]int{}
	}
	s.of[s.last] += s.run
	s.run = 0
}

// KeyedSenders returns the number of keyed IDs that the group retains for each sender, by the hash of the sender's
// name. It blocks while Apply runs.
func (m *Mail) KeyedSenders() map[[16]byte]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[[16]byte]int{}
	for i := range m.ids.filters {
		senders := &m.ids.filters[i].senders
		senders.endRun()
		for sender, ids := range senders.of {
			all[sender] += ids
		}
	}
	return all
}
