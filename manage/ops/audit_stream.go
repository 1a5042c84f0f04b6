package ops

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// followEvery is how often a stream asks for new events of a chain.
const followEvery = time.Second

// AuditStream exports several chains as JSON lines, in blocks that each end with a head. It saves its position only
// after a block was written, so a restart can repeat a block but never skip one.
type AuditStream struct {
	Heads    AuditHeads // where the stream begins; a chain without a head begins with its oldest event
	HeadFile string     // if set, it has the heads of what was written
	Follow   bool       // wait for new events until the context ends

	Write func(lines []byte) error // must return nil only if the lines have arrived
	Idle  func() error             // if set, it is called regularly between the writes of a stream that follows

	mu      sync.Mutex // for Heads, Write and Idle
	events  uint64
	resumes bool // An earlier run may have ended in the middle of a line, and nothing is written yet.
}

// Load reads the head file, if it exists.
func (s *AuditStream) Load() error {
	if s.HeadFile == "" {
		return nil
	}
	text, err := parse.SmallFile(s.HeadFile)
	s.resumes = err == nil
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && len(text) == 0:
		return nil
	case err != nil:
		return fail.Usage("--head-file %s: %s", s.HeadFile, fail.FileReason(err))
	case len(s.Heads) > 0:
		return fail.Usage("--head-file %s exists, and has a head already: leave --head out", s.HeadFile)
	}
	if err := s.Heads.Set(string(text)); err != nil {
		return fail.Usage("--head-file %s: %v. To get the head of an export, run: sealmq audit verify FILE", s.HeadFile,
			err)
	}
	return nil
}

// Run exports the chains of the readers. With Follow, it returns nil when ctx ends.
func (s *AuditStream) Run(ctx context.Context, readers []*AuditReader) error {
	if s.Heads == nil {
		s.Heads = AuditHeads{}
	}
	for group := range s.Heads {
		if int(group) >= len(readers) {
			return newBrokenChainError(forkedHint, "the head names mail group %d, which this cluster does not have",
				group)
		}
	}
	if err := s.saveHeads(); err != nil { // A head file that cannot be written must fail before anything is exported.
		return err
	}
	for _, r := range readers {
		if err := s.catchUp(ctx, r); err != nil && (!s.Follow || ctx.Err() == nil && !fail.Temporary(err)) {
			return err
		}
	}
	if !s.Follow {
		readers[0].Say("events: %d. Save this head outside the cluster: %s", s.events, &s.Heads)
		return nil
	}
	following, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var all sync.WaitGroup
	for _, r := range readers { // A group without a leader must not hold up the others.
		all.Go(func() { stop(s.follow(following, r, len(readers)-1)) })
	}
	all.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(following)
}

// catchUp exports a chain up to the reader's head, or a little further. It writes at least one block, so that every
// chain appears in the output.
func (s *AuditStream) catchUp(ctx context.Context, r *AuditReader) error {
	for first := true; ; first = false {
		if at, _, err := s.exportNextPage(ctx, r, first); err != nil || at >= r.head.number {
			return err
		}
	}
}

// follow exports the new events of a chain until ctx ends. groups is the number of mail groups that the stream covers.
func (s *AuditStream) follow(ctx context.Context, r *AuditReader, groups int) error {
	for waiting := false; ; {
		if err := s.notifyIdle(); err != nil {
			return err
		}
		at, last, err := s.exportNextPage(ctx, r, false)
		if err == nil && r.group == 1 {
			err = checkGroupCount(ctx, r, groups)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !fail.Temporary(err):
			return err
		case err != nil && !waiting:
			r.Say("waiting for group %d: %v", r.group, err)
		case err == nil && waiting:
			r.Say("group %d responds again", r.group)
		}
		waiting = err != nil
		if waiting || at >= last {
			select {
			case <-ctx.Done():
			case <-time.After(followEvery):
			}
		}
	}
}

// notifyIdle calls s.Idle under the lock, if it is set.
func (s *AuditStream) notifyIdle() error {
	if s.Idle == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Idle()
}

// checkGroupCount returns an error if a restore has added mail groups, whose records the stream would miss.
func checkGroupCount(ctx context.Context, r *AuditReader, groups int) error {
	ctx, cancel := r.RequestContext(ctx)
	defer cancel()
	now, err := admin.New(r.client).MailGroups(ctx)
	if err == nil && now != groups {
		return fail.WithHint(fmt.Errorf("the cluster was restored with %d mail groups", now), "run this command again")
	}
	return err
}

const gapHint = "the cluster has deleted them because of their age or its limit. Keep the export so far, and begin " +
	"a new one without the head"

// gapError returns the error for events after the saved head that the cluster has deleted, up to the number dropped.
func (r *AuditReader) gapError(saved AuditHead, dropped uint64) error {
	return addGroupToError(r.group, newBrokenChainError(gapHint, "the events %d to %d are gone", saved.number+1,
		dropped))
}

// exportNextPage exports the next page of a chain. It returns the number of the last exported event, and of the chain's
// last.
func (s *AuditStream) exportNextPage(ctx context.Context, r *AuditReader, evenIfEmpty bool,
) (at, last uint64, err error) {
	s.mu.Lock()
	saved, known := s.Heads[r.group]
	s.mu.Unlock()
	page, err := r.fetchPage(ctx, saved.number, time.Time{})
	if err != nil {
		return 0, 0, err
	}
	if known && page.Dropped > saved.number {
		return 0, 0, r.gapError(saved, page.Dropped)
	}
	var lines bytes.Buffer
	chain := AuditChain{Saved: saved}
	for _, e := range page.Events {
		err = cmp.Or(err, chain.appendEvent(&e))
		lines.Write(api.Marshal(api.AuditLineOf(r.group, &e)))
	}
	if err == nil && (len(page.Events) == 0 || chain.last.number == page.Last) {
		err = chain.checkEnd(AuditHead{page.Last, page.Hash})
	}
	if err != nil || len(page.Events) == 0 && known && !evenIfEmpty {
		return saved.number, page.Last, addGroupToError(r.group, err)
	}
	lines.Write(api.Marshal(api.AuditHead{
		Kind: api.AuditHeadKind, Version: api.AuditStreamVersion, Group: r.group, Events: chain.events,
		Head: chain.last.String(),
	}))
	return chain.last.number, page.Last, s.writeBlock(r.group, &chain, lines.Bytes())
}

// writeBlock writes the lines of one block, and then saves the chain's new head. The first block after a resumption
// begins with a line break, because the earlier run may have ended within a line.
func (s *AuditStream) writeBlock(group uint16, chain *AuditChain, lines []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resumes {
		lines, s.resumes = append([]byte{'\n'}, lines...), false
	}
	if err := s.Write(lines); err != nil {
		return err
	}
	s.Heads[group], s.events = chain.last, s.events+chain.events
	return s.saveHeads()
}

// saveHeads writes the head file. It is empty until the first block is written.
func (s *AuditStream) saveHeads() error {
	if s.HeadFile == "" {
		return nil
	}
	var text []byte
	if len(s.Heads) > 0 {
		text = []byte(s.Heads.String() + "\n")
	}
	if err := durable.Replace(s.HeadFile, text); err != nil {
		return fail.Usage("--head-file %s: %s", s.HeadFile, fail.FileReason(err))
	}
	return nil
}
