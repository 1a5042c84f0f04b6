package mailboxkeys

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// This file renews keys when the owner uses a mailbox without receiving from it. A host that only sends leaves
// keys=local alone, because it may lack the keyring, and new keys would take the receiver's messages away.

// visitWithin is for how long a call waits for a renewal that it does not need itself.
const visitWithin = 3 * time.Second

// limitVisit returns the context for renewing keys in passing, which leaves most of a call's time to the call.
func limitVisit(ctx context.Context) (context.Context, context.CancelFunc) {
	patience := visitWithin
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/4)
	}
	return context.WithTimeout(ctx, patience)
}

// RenewForEnsure renews the keys of an ensured mailbox if they are due. changed says that it has new settings or no
// keys. A service can start without a renewal that is not urgent.
func (k *Keeper) RenewForEnsure(ctx context.Context, known *View, policy envelope.Policy, changed bool) (*View, error) {
	needed := changed || known.isUrgent()
	if !needed && !(known.isDue() && k.KeepsInCluster(known)) {
		return known, nil
	}
	next, err := k.RotateIfDue(ctx, known, policy)
	if err != nil && !needed {
		k.logFailedRenewal(err)
		return known, nil
	}
	return next, err
}

// RenewForSend renews the keys that are due in a mailbox of the sender's own, and returns the view to seal by.
func (k *Keeper) RenewForSend(ctx context.Context, known *View) (*View, error) {
	if !known.HasKeys() || !k.KeepsInCluster(known) || !known.isDue() {
		return known, nil
	}
	expired := !known.Clocks.Running().Before(known.Record.UsableUntil())
	if expired {
		k.CheckSoon()
	} else {
		var stop context.CancelFunc
		ctx, stop = limitVisit(ctx)
		defer stop()
	}
	next, err := k.RenewIfDue(ctx)
	switch {
	case err != nil && !expired:
		k.logFailedRenewal(err)
		return known, nil
	case err == nil && !k.Owns(next):
		return nil, errNewIdentity() // The caller has checked only the earlier owner.
	}
	return next, err
}

// RenewInPassing renews the keys that are due in a mailbox that a call only names, such as a receipt mailbox. It looks
// once in CheckEvery. The mailbox may be missing or have another owner, which is then not pinned.
func (k *Keeper) RenewInPassing(ctx context.Context) {
	now := k.host.Now().UnixNano()
	if time.Duration(now-k.passedAt.Load()).Abs() < CheckEvery || k.host.Identity() == nil {
		return
	}
	k.passedAt.Store(now)
	ctx, stop := limitVisit(ctx)
	defer stop()
	var reply wire.ResolveReply
	err := k.askLeader(ctx, &wire.Resolve{Name: k.name}, &reply)
	if err != nil || reply.Keys() != wire.KeysCluster {
		return
	}
	record, err := envelope.ParseKeyRecord(reply.Record)
	if err != nil || !k.isSelf(record.Owner().Subject, record.Owner().Key) ||
		!isListedAsDue(record, reply.Extension(), k.host.Now()) {
		return
	}
	if _, err := k.RenewIfDue(ctx); err != nil {
		k.logFailedRenewal(err)
	}
}

// dueListing has the names of the principal's mailboxes whose keys were due at one time.
type dueListing struct {
	at    time.Time
	names map[string]bool
}

// IsDue reports whether a mailbox is among the principal's first RecordsPerPage, and its keys are due. It does not tell
// the nodes the name, which is encrypted in the case of a reply mailbox. It asks them once in CheckEvery.
func (r *Renewer) IsDue(ctx context.Context, name string) bool {
	now, last := r.host.Now(), r.listed.Load()
	if last != nil && now.Sub(last.at).Abs() < CheckEvery {
		return last.names[name]
	}
	r.listed.Store(&dueListing{at: now}) // Other calls neither wait nor ask meanwhile.
	ctx, stop := limitVisit(ctx)
	defer stop()
	page, err := r.host.ListRecords(ctx, "", RecordsPerPage)
	if err != nil {
		return false
	}
	due := map[string]bool{}
	for _, item := range page.Items {
		record, err := envelope.ParseKeyRecord(item.Record)
		due[item.Name] = err == nil && isListedAsDue(record, item.Extension(), now)
	}
	r.listed.Store(&dueListing{now, due})
	return due[name]
}

func (k *Keeper) logFailedRenewal(err error) {
	k.log.Warn("cannot renew the keys of a mailbox", "error", pinstore.Nameless(err))
}
