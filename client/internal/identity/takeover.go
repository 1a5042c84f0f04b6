package identity

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// Senders that know the new key refuse the mailboxes that an interrupted switch has left with the former one. So a
// client that has switched to its prepared key transfers them. It leaves that to the command for as long as the command
// makes progress.

const (
	// stalledAfter is for how long the first mailboxes with the former key must stay the same.
	stalledAfter = 3 * time.Second
	// retryTransfersAfter is the pause after a mailbox could not be transferred.
	retryTransfersAfter = 5 * time.Minute

	watchedMailboxes = 16
	mailboxesPerPage = 256
	transfersAtOnce  = 16
)

// watchSwitch waits for a switch to the prepared key, and sees to it that the switch is finished. It runs until ctx
// ends.
func (h *Holder) watchSwitch(ctx context.Context) {
	for {
		select {
		case <-h.switched:
			h.finishSwitch(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// finishSwitch returns when no mailbox has the key that has given way, or when the client gets yet another key.
func (h *Holder) finishSwitch(ctx context.Context) {
	former, id := h.yielded.Load().PublicKey(), h.Identity()
	var before []string
	for pause := stalledAfter; beat.Sleep(ctx, pause) == nil && h.Identity() == id; {
		h.host.AwaitResume()
		first, _, err := h.host.ListMailboxesOf(ctx, former, "", watchedMailboxes)
		if err == nil && len(first) == 0 {
			return
		}
		pause = stalledAfter
		if err == nil && slices.Equal(first, before) {
			if !h.transferMailboxes(ctx, former) {
				return
			}
			pause = retryTransfersAfter
		}
		before = first
	}
}

// transferMailboxes takes over the mailboxes that have a key, and reports whether a later attempt is needed.
func (h *Holder) transferMailboxes(ctx context.Context, former [32]byte) (again bool) {
	var failed atomic.Bool
	for after := ""; ; {
		names, next, err := h.host.ListMailboxesOf(ctx, former, after, mailboxesPerPage)
		// The replicas of a service thus share the work.
		rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		pace.AtOnce(transfersAtOnce, names, func(name string) (goOn bool) {
			err := h.host.ContinueSwitch(ctx, name)
			if err != nil && ctx.Err() == nil && !errs.Is(err, errs.CodeNotFound) && !failed.Swap(true) {
				h.config.Log.Warn("cannot transfer a mailbox to the new identity key; repeat sealmq id rekey --switch",
					"error", pinstore.Nameless(err))
			}
			return ctx.Err() == nil
		})
		if err != nil || next <= after {
			return err != nil || failed.Load()
		}
		after = next
	}
}
