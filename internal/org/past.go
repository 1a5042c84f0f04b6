package org

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// pastMark begins a past statement. [Parse] takes it for an unknown version.
const pastMark = 0x80

// RetiredNote stands among the statements about a name if all its certificates are retired or blocked. It is a node's
// word, and only keeps messages from being shown as signed.
const RetiredNote = "\x81"

// IsRetiredNote reports whether b is [RetiredNote].
func IsRetiredNote(b []byte) bool { return string(b) == RetiredNote }

// MarshalPast encodes s as a past statement, which counts only for messages from before it ended. Anybody can make one
// from a statement, because it can only speak against its subject.
func (s *Statement) MarshalPast(ended time.Time) []byte {
	return append(appendTime([]byte{pastMark}, ended), s.Marshal()...)
}

// IsPast reports whether b begins like a past statement.
func IsPast(b []byte) bool { return len(b) > 0 && b[0] == pastMark }

// ParseAny is like [Parse], and also parses a past statement.
func ParseAny(b []byte) (*Statement, error) {
	if !IsPast(b) {
		return Parse(b)
	}
	r := codec.NewReader(b[1:])
	ended := readTime(&r)
	if r.Err() != nil || ended.IsZero() {
		return nil, errors.New("the past statement has no valid time")
	}
	s, err := Parse(r.Rest())
	if err != nil {
		return nil, err
	}
	s.Ended = ended
	return s, nil
}

// ValidAt reports whether a statement has neither expired nor ended.
func (s *Statement) ValidAt(now time.Time) bool { return s.Ended.IsZero() && now.Before(s.Until) }

// CoversUntil returns by when a message must have been stored for the statement to count for it.
func (s *Statement) CoversUntil() time.Time { return withOverlap(s.Ended, s.Until) }

// withOverlap returns the end of the overlap that follows an event, but at most limit. A zero event has not happened.
func withOverlap(event, limit time.Time) time.Time {
	if end := event.Add(Overlap); !event.IsZero() && end.Before(limit) {
		return end
	}
	return limit
}
