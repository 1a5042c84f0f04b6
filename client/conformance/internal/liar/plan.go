package liar

import (
	"crypto/sha256"
	"slices"

	"github.com/sealmq/sealmq/client/conformance/internal/fields"
	"github.com/sealmq/sealmq/wire"
)

// ListLies returns the lies that can be told about the replies to one call, in the order of the table. Their donors are
// earlier replies, and those about others. Of several lies with the same effect, it returns the first.
func (n *Node) ListLies(replies []Reply, others []string) (lies []Lie) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range wire.Types() {
		truths := slices.DeleteFunc(slices.Clone(replies), func(r Reply) bool { return r.Type != t })
		if len(truths) == 0 {
			continue
		}
		effects := map[string]bool{}
		for _, l := range n.listCandidates(truths, others) {
			effect, changed := sha256.New(), 0
			for _, truth := range truths {
				if lied, ok := n.archive.falsify(truth, l); ok {
					effect.Write(lied.Payload)
					changed++
				}
			}
			if key := string(effect.Sum(nil)); changed > 0 && !effects[key] {
				effects[key] = true
				lies = append(lies, l)
				if changed > 1 {
					l.Once = true
					lies = append(lies, l)
				}
			}
		}
	}
	return lies
}

// listCandidates returns every action for replies of one type, with every row and every donor.
func (n *Node) listCandidates(truths []Reply, others []string) []Lie {
	t, donors := truths[0].Type, append([]string{""}, others...)
	lies := []Lie{{Reply: t, Action: Deny}}
	for _, from := range donors {
		lies = append(lies, Lie{Reply: t, Action: Replace, From: from}, Lie{Reply: t, Action: Disguise, From: from})
	}
	messages := map[string]bool{}
	for _, truth := range truths {
		m := truth.decode()
		fields.Walk(m, m, func(f fields.Field) { messages[f.Message] = true })
	}
	for _, row := range n.Table {
		if !messages[row.Message] {
			continue
		}
		lies = append(lies, Lie{Reply: t, Action: Omit, Row: row})
		for _, from := range donors {
			lies = append(lies, Lie{Reply: t, Action: Swap, Row: row, From: from})
		}
		lies = append(lies, Lie{Reply: t, Action: Alter, Row: row})
	}
	return lies
}
