package ca

import (
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
)

// FindEnding returns the statements in use that end soon or have ended, for a directory that lacks the organisation's
// key. It goes by the newest form of each among the cluster's encoded statements and the directory's own. o may be nil,
// and blockedMillis has the time of each principal's block.
func (r *Register) FindEnding(o *Organisation, reported [][]byte, blockedMillis map[string]int64,
) (ending []*org.Statement, _ error) {
	if o == nil {
		named := r.findMembership()
		if named == nil {
			return nil, nil
		}
		o = &Organisation{Signer: named.Signer, dir: r.ca}
	}
	own, err := o.Statements()
	newest, now := o.pickNewest(slices.Concat(reported, Encode(own...))), time.Now()
	for _, file := range slices.Sorted(maps.Keys(newest)) {
		s := newest[file]
		hasHolder := now.Before(s.Until) || s.ForMany() || len(r.Of(s.Subject)) > 0
		if s.Ended.IsZero() && s.EndsSoon(now) && hasHolder && o.isNeeded(s, r, blockedMillis) {
			ending = append(ending, s)
		}
	}
	return ending, err
}
