package machine

import (
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
)

// QuotaTerms are the conditions that the owner's storage quota sets for a [SendItem]. A quota spans groups, so the
// leader works them out and passes them in an option. Below LevelAdmission the option is ignored.
type QuotaTerms struct {
	// Quota is the whole quota. An upload that would exceed it can never be finished, and is deleted.
	Quota uint64
	// Ceiling, unless it is 0, is the size that the mailbox must not exceed. Only retained messages give way to it.
	Ceiling uint64
}

const optionQuota = 1

// AddTo returns the options of a [SendItem] with the terms added. It does not change options.
func (t QuotaTerms) AddTo(options []byte) []byte {
	value := codec.AppendUvarint(codec.AppendUvarint(nil, t.Quota), t.Ceiling)
	return codec.AppendBytes8(append(slices.Clip(options), optionQuota), value)
}

// readQuotaTerms returns the terms in options that have passed checkOptions. Terms that do not parse count as none.
func readQuotaTerms(options []byte) QuotaTerms {
	for r := codec.NewReader(options); r.Len() > 0; {
		tag := r.U8()
		value := codec.NewReader(r.Bytes8())
		if tag != optionQuota {
			continue
		}
		if t := (QuotaTerms{Quota: value.Uvarint(), Ceiling: value.Uvarint()}); value.Done() == nil {
			return t
		}
	}
	return QuotaTerms{}
}

// outgrowsQuota reports whether a piece or a large message would take its upload above the whole quota.
func (c *claim) outgrowsQuota() bool { return c.quota.Quota != 0 && c.before+c.size > c.quota.Quota }

// excessOf returns by how many bytes a claim would take the mailbox above the ceiling of its quota terms.
func (mb *mailbox) excessOf(c *claim) uint64 {
	if c.quota.Ceiling == 0 {
		return 0
	}
	after := mb.counts.bytes - c.replaced + c.size
	return after - min(after, c.quota.Ceiling)
}

// evictRetained removes the oldest retained messages until they have freed some bytes, or one command has done enough.
func (mb *mailbox) evictRetained(rows mailboxRows, bytes uint64) {
	r := &mb.features.Retained
	left := r.Bytes - min(r.Bytes, bytes)
	for work := 0; r.Bytes > left && work < MaxDropped && rows.err == nil; {
		work += mb.removeOldestRetained(rows)
	}
}
