package server

import (
	"bytes"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// An identity that replaces a lost one cannot open the mailbox's keyring, and overwrites it. The leader keeps the lost
// keyring in case its identity key is found. It shares the row of the current one, so backups, restores and erasures
// treat both alike, and clients need not know of it.

const (
	// keyringsMark starts a row with kept keyrings. A bare keyring starts with its version, which is at least 1.
	keyringsMark = 0
	// minKeptMillis covers the messages and receipts that are on their way during a replacement.
	minKeptMillis = 24 * 3_600_000
)

// keyrings is the content of a mailbox's keyring row.
type keyrings struct {
	current []byte
	kept    []keptKeyring // the oldest first
}

// keptKeyring is the keyring of an identity that was replaced.
type keptKeyring struct {
	identity    [32]byte
	endEpoch    uint32 // Its messages have lower epochs.
	sinceMillis int64
	sealed      []byte
}

// CurrentKeyring returns the owner's sealed keyring from the content of a keyring row.
func CurrentKeyring(stored []byte) []byte { return parseKeyrings(stored).current }

// parseKeyrings splits the content of a keyring row into the current keyring and the kept ones. Content without the
// mark, or that is malformed, counts as one current keyring.
func parseKeyrings(stored []byte) keyrings {
	if len(stored) == 0 || stored[0] != keyringsMark {
		return keyrings{current: stored}
	}
	r := codec.NewReader(stored[1:])
	k := keyrings{current: r.Bytes(wire.KeyringBytes)}
	for r.Err() == nil && r.Len() > 0 {
		k.kept = append(k.kept, keptKeyring{r.Array32(), r.U32(), int64(r.U64()), r.Bytes(wire.KeyringBytes)})
	}
	if r.Err() != nil || len(k.current) == 0 || len(k.kept) == 0 { // An owner can store any bytes.
		return keyrings{current: stored}
	}
	return k
}

// marshal encodes the keyrings as the content of their row. It leaves out a kept keyring for which the row has no room.
// Otherwise a thief could prevent the replacement of an identity by filling the row.
func (k keyrings) marshal() []byte {
	stored := k.current
	b := codec.AppendBytes([]byte{keyringsMark}, k.current)
	for _, kept := range k.kept {
		longer := codec.AppendU32(slices.Concat(b, kept.identity[:]), kept.endEpoch)
		longer = codec.AppendBytes(codec.AppendU64(longer, uint64(kept.sinceMillis)), kept.sealed)
		if len(longer) <= machine.MaxKeyringBytes {
			stored, b = longer, longer
		}
	}
	return stored
}

// isNeeded reports whether a message in any state may be sealed to one of the keyring's keys.
func (k keptKeyring) isNeeded(mb *storage.Mailbox, epochs []storage.EpochState, nowMillis int64) bool {
	waits := func(e storage.EpochState) bool {
		return e.Waiting > 0 && e.Epoch < k.endEpoch && e.Epoch != wire.ReceiptEpoch
	}
	return k.identity == mb.Identity || nowMillis-k.sinceMillis < minKeptMillis || slices.ContainsFunc(epochs, waits)
}

// composeKeyrings returns the content of the keyring row after a put. The state machine compares the version again, so
// the row cannot change in between.
func (c *caller) composeKeyrings(g *mailGroup, mb *storage.Mailbox, m *wire.KeyringPut) ([]byte, error) {
	row, err := g.Rows().Keyring(mb.Number)
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return nil, err
	}
	k := parseKeyrings(row.Sealed)
	switch {
	case m.Version == row.Version && bytes.Equal(m.Keyring, k.current):
		return row.Sealed, nil
	case m.Version != row.Version+1:
		return nil, refusal(wire.CodePreconditionFailed, "another client has replaced the keyring")
	}
	k.kept, err = g.selectNeededKeyrings(mb, k.kept)
	if err != nil {
		return nil, err
	}
	isKept := slices.ContainsFunc(k.kept, func(kept keptKeyring) bool { return kept.identity == mb.Identity })
	if row.Version > 0 && !isKept && c.replacesOwnerOf(mb) {
		end, err := g.findEndEpoch(mb)
		if err != nil {
			return nil, err
		}
		k.kept = append(k.kept, keptKeyring{mb.Identity, end, g.NowMillis(), k.current})
	}
	k.current = m.Keyring
	stored := k.marshal()
	if len(parseKeyrings(stored).kept) < len(k.kept) {
		c.server.log.Warn("a mailbox has no room for the keyring of a replaced identity; only earlier backups have it")
	}
	return stored, nil
}

// findEndEpoch returns an epoch above all that the mailbox's senders have used.
func (g *mailGroup) findEndEpoch(mb *storage.Mailbox) (uint32, error) {
	record, err := g.Rows().KeyRecord(mb.Number, mb.KeyVersion)
	if err != nil {
		return 0, err
	}
	first, count := lineage.RecordEpochs(record)
	end := first + count
	state, err := g.Rows().MailboxState(mb.Number)
	for _, e := range state.Epochs { // A record can skip numbers.
		if e.Epoch != wire.ReceiptEpoch {
			end = max(end, e.Epoch+1)
		}
	}
	return end, err
}

// selectNeededKeyrings returns those kept keyrings that a message of the mailbox may still need.
func (g *mailGroup) selectNeededKeyrings(mb *storage.Mailbox, kept []keptKeyring) ([]keptKeyring, error) {
	if len(kept) == 0 {
		return nil, nil
	}
	state, err := g.Rows().MailboxState(mb.Number)
	if err != nil {
		return nil, err
	}
	unneeded := func(k keptKeyring) bool { return !k.isNeeded(mb, state.Epochs, g.NowMillis()) }
	return slices.DeleteFunc(kept, unneeded), nil
}

// replacesOwnerOf reports whether the caller's certificate lets another identity key take over the mailbox.
func (c *caller) replacesOwnerOf(mb *storage.Mailbox) bool {
	proof := machine.IdentityProof{ReplacesMillis: c.replacement.Millis}
	return mb.KeyVersion > 0 && c.replacement.Key != mb.Identity && proof.Replaces(mb)
}
