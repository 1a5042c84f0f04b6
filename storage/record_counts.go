package storage

import "github.com/sealmq/sealmq/internal/codec"

// FeatureCounts contains the counts of features that most mailboxes do not use. In a mailbox that stores nothing,
// all are zero except for the [Trim] and the [Gaps].
type FeatureCounts struct {
	// Low, High and Urgent count the ready messages of each priority. [ParkedCounts.Ready] includes them.
	Low, High, Urgent uint64

	Retained RetainedCounts
	Order    OrderCounts
	Gaps     Gaps
	// Receipts counts the messages whose senders get a receipt when they end.
	Receipts uint64
}

// taggedVersion begins a state row that has tagged counts. A row of an earlier version follows the counts.
const taggedVersion = piecesVersion + 1

// openKeysTag is the last tag. Bytes follow it instead of a count.
const openKeysTag = 255

// taggedCount is a count that a state row contains only while it is not zero.
type taggedCount struct {
	tag   uint8
	count *uint64
}

// eachTagged calls fn with the tagged counts, in ascending order of their tags. A tag never changes its meaning.
func (s *MailboxState) eachTagged(fn func(tag uint8, count uint64) uint64) {
	for _, c := range [...]taggedCount{
		// Priorities have the tags 1 to 9.
		{1, &s.Features.Low},
		{2, &s.Features.High},
		{3, &s.Features.Urgent},
		{4, &s.Passed.Low},
		{5, &s.Passed.Normal},
		{6, &s.Passed.High},

		// Ordering keys have the tags 10 to 19.
		{10, &s.Parked.Behind},
		{11, &s.Features.Order.Keys},
		{12, &s.Features.Order.HeldKeys},
		{13, &s.Features.Order.StrictDead},
		{14, &s.Features.Order.StrictDelayed},
		{15, &s.Features.Order.StrictRun},
		{16, &s.Features.Order.StrictStalledUntil},

		// Retention has the tags 20 to 29.
		{20, &s.Features.Retained.Messages},
		{21, &s.Features.Retained.Bytes},
		{22, &s.Features.Retained.First},
		{23, &s.Features.Retained.CheckMinutes},
		{24, &s.Features.Retained.TrimmedSeq},
		{25, &s.Features.Retained.TrimmedMillis},
		{26, &s.Features.Retained.Highest},

		// Receipts have the tags 30 to 39.
		{30, &s.Features.Receipts},

		// Gaps have the tags 40 to 49.
		{40, &s.Features.Gaps.Removed},
		{41, &s.Features.Gaps.LastSeq},
		{42, &s.Features.Gaps.LastMillis},
		{43, &s.Features.Gaps.StrictOpen},
		{44, &s.Features.Gaps.Imported},
	} {
		if v := fn(c.tag, *c.count); v != *c.count {
			*c.count = v
		}
	}
}

// appendTagged appends the tagged counts that are not zero, and a zero byte. It appends nothing if there are none.
func (s *MailboxState) appendTagged(dst []byte) []byte {
	start := len(dst)
	s.eachTagged(func(tag uint8, count uint64) uint64 {
		if count != 0 {
			if len(dst) == start {
				dst = append(dst, taggedVersion)
			}
			dst = codec.AppendUvarint(append(dst, tag), count)
		}
		return count
	})
	if keys := s.Features.Gaps.OpenKeys; keys != "" {
		if len(dst) == start {
			dst = append(dst, taggedVersion)
		}
		dst = codec.AppendBytes(append(dst, openKeysTag), []byte(keys))
	}
	if len(dst) > start {
		dst = append(dst, 0)
	}
	return dst
}

// readTagged reads what appendTagged appended, if that was anything.
func (s *MailboxState) readTagged(r *codec.Reader) {
	if ahead := *r; ahead.U8() != taggedVersion {
		return
	}
	r.U8()
	next := r.U8()
	if next == 0 {
		r.Fail(errValue)
	}
	s.eachTagged(func(tag uint8, _ uint64) (count uint64) {
		if tag == next {
			count = r.Uvarint()
			next = r.U8()
			if count == 0 {
				r.Fail(errValue)
			}
		}
		return count
	})
	if next == openKeysTag {
		s.Features.Gaps.OpenKeys.read(r)
		next = r.U8()
	}
	if next != 0 { // The tag is unknown or out of order.
		r.Fail(errValue)
	}
}
