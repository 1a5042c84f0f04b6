package client

import (
	"context"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/wire"
)

// listDead notes the dead letters that the mailbox has before an import continues an earlier one.
func (in *importer) listDead(ctx context.Context) error {
	if in.o.UnmatchedDead == nil || in.before == 0 {
		return nil
	}
	in.dead = map[MessageID][]uint64{}
	for m, err := range in.c.DeadMessages(ctx, DeadFilter{Mailbox: in.Info.Name}) {
		if err != nil {
			return err
		}
		if m.ID != (MessageID{}) {
			in.dead[m.ID] = append(in.dead[m.ID], m.Seq)
		}
	}
	return nil
}

// matchDead forgets the dead letters that a page of the export has too.
func (in *importer) matchDead(page *wire.PeekReply) {
	for i := range page.Items {
		if it := &page.Items[i]; it.Dead != 0 {
			header, _, _ := wire.CutClearHeader(it.Body)
			delete(in.dead, header.ID)
		}
	}
}

// reportDead reports the dead letters that no page has matched.
func (in *importer) reportDead() {
	seqs := slices.Concat(slices.Collect(maps.Values(in.dead))...)
	slices.Sort(seqs)
	for _, seq := range seqs {
		in.o.UnmatchedDead(in.Info.Name, seq)
	}
}
