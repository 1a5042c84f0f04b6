package machine

import "github.com/sealmq/sealmq/storage"

// Refusals remembers which items of a send were refused, so that no later item with the same ordering key overtakes
// them. Pieces have no place in any order, and must not be passed to it. The zero value is empty.
type Refusals struct {
	all  bool
	keys map[[8]byte]bool
}

// Add records a refused item. In a strict mailbox, the item precedes all later ones.
func (r *Refusals) Add(key [8]byte, ordered, strict bool) {
	r.all = r.all || strict
	if ordered {
		if r.keys == nil {
			r.keys = map[[8]byte]bool{}
		}
		r.keys[key] = true
	}
}

// Precede reports whether a refused item precedes an item with the given rules, which may be nil.
func (r *Refusals) Precede(rules *storage.Rules) bool {
	return r.all || rules != nil && rules.Ordered && r.keys[rules.Key]
}

// checkOrder reports whether storing a new message would keep the order of the mailbox.
func (s *sending) checkOrder(it *SendItem) Code {
	switch {
	case s.refused.Precede(it.Rules) && !it.Link.IsPiece():
		return CodePredecessor
	case it.Rules != nil && it.Rules.Priority != storage.PriorityNormal && s.mailbox.settings.strict:
		return CodeMalformed
	}
	return CodeOK
}

func (s *sending) noteRefused(it *SendItem) {
	switch strict := s.mailbox.settings.strict; {
	case it.Link.IsPiece():
	case it.Rules != nil:
		s.refused.Add(it.Rules.Key, it.Rules.Ordered, strict)
	default:
		s.refused.Add([8]byte{}, false, strict)
	}
}
