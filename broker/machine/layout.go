package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Layout returns the layout after the last applied entry. The caller must not modify it.
func (c *Control) Layout() *storage.Layout { return c.shownLayout.Load() }

// LayoutPut replaces the [storage.Layout] row. Row.Version must be the current version plus one, so that a change is
// always judged on the layout that it replaces.
type LayoutPut struct{ Row storage.Layout }

// Append appends the command to an entry.
func (c *LayoutPut) Append(dst []byte) []byte {
	return frame(c.Row.Append(begin(dst, KindLayoutPut)), len(dst))
}

func (c *LayoutPut) decode(r *codec.Reader, _ *names) {
	if c.Row.Decode(r.Rest()) != nil {
		r.Fail(errRange)
	}
}

// putLayout replaces the cluster's layout. It refuses a row that is not the next version, or that has fields above the
// group's feature level.
func (c *Control) putLayout(cmd *LayoutPut, o *Outcome) {
	if cmd.Row.LeaderZone != "" && c.level < levelLeaderZone {
		o.Code = CodeMalformed // as on a replica that does not know the field
		return
	}
	if cmd.Row.Version != c.layout.Version+1 || cmd.Row.WantedVoters != 0 && c.level < levelLostVoters {
		o.Code = CodePrecondition
		return
	}
	c.layout = &cmd.Row
	c.batch.PutLayout(c.layout)
}
