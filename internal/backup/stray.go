package backup

import (
	"context"
	"errors"
	"slices"
)

// Whoever may write to a destination can put files of any number and size there. They must not stop backups, and must
// cost a reader little time and memory.

const (
	// strayReads is how many files of one kind that turn out to be of no use are read before the rest is left unread.
	strayReads = 8
	// A list may have listSlack bytes, and listedBytes more for each file of its signer: it names only files that were
	// there.
	listSlack   = 16 << 20
	listedBytes = 128
)

func (s *Series) listLimit() int64 {
	return min(listSlack+listedBytes*int64(s.files.count), maxListBytes)
}

// sift takes the files out of the series that only have the name of a list. Each real list has a run of its own, and
// that run has files. Any other counts only if it is signed. reads is how many of those may still be read.
func (s *Series) sift(ctx context.Context, reads *int) error {
	s.strays = nil
	names := s.numbered(listDir)
	hasFiles, lists := s.files.runs(), map[ID]int{}
	for _, name := range names {
		lists[runOfList(name)]++
	}
	for _, name := range slices.Backward(names) {
		if run := runOfList(name); hasFiles[run] && lists[run] == 1 {
			continue
		}
		var err error = ErrUnread
		if *reads > 0 {
			if _, err = s.readSigned(ctx, name, s.listLimit()); err == nil {
				continue
			}
			*reads--
		}
		if s.files.remove(name); !errors.Is(err, ErrMissing) {
			s.strays = append(s.strays, name)
		}
	}
	return context.Cause(ctx)
}
