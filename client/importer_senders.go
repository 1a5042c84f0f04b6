package client

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// allowPinnedSenders keeps the pins working for the messages of a page. This organisation may never sign the senders
// of another cluster, and its pins otherwise count only for mail from before its own move to signed names.
func (in *importer) allowPinnedSenders(ctx context.Context, page *wire.PeekReply) error {
	if in.Record == nil || in.Cluster == in.c.Cluster() {
		return nil
	}
	origins, err := in.c.lineagesOf(page)
	if err != nil {
		return err
	}
	to := addressee{in.Info.Name, in.Info.ID, in.Record.Owner().Key}
	for i, init := range page.Inits {
		id := envelope.SessionID(in.Info.ID, init)
		if in.sessions[id] {
			continue
		}
		in.sessions[id] = true
		session := acceptedSession{init: init, origin: origins[i]}
		if _, err := session.open(in.Info.ID, &to, in.ring); err != nil {
			continue // A receiver reports that.
		}
		if err := in.allowPinnedSender(ctx, &session.sender); err != nil {
			return err
		}
	}
	return nil
}

func (in *importer) allowPinnedSender(ctx context.Context, sender *pinstore.Claim) error {
	if in.senders[namedKey{sender.Name, sender.Key}] || new(in.c.self.Claim()).HasHadKey(sender.Name, sender.Key) {
		return nil
	}
	in.senders[namedKey{sender.Name, sender.Key}] = true
	until, failed := in.c.directory.SignedUntil(ctx, sender, "")
	if failed != nil {
		return failed
	} else if !until.IsZero() {
		return nil
	}
	switch opens, err := in.c.opts.Pins.store.AllowImported(*sender); {
	case err != nil:
		in.c.warn(in.Info.Name, "cannot save in the pins that imported messages may open: %w", err)
	case !opens:
		in.c.warn(in.Info.Name, "some imported messages wait for a signature, because their sender is neither signed "+
			"nor pinned: sealmq trust unsigned lists them")
	}
	return nil
}
