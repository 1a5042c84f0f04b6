package client

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

// TransferOptions configures [Client.Export], [Client.Import] and [Unpack].
type TransferOptions struct {
	// Mailboxes selects mailboxes by name. If it is empty, all mailboxes are selected.
	Mailboxes []string
	// Signer is the fingerprint of the key that must have signed the export. The default is the identity that reads the
	// export. For an export from a backup, use the fingerprint that "sealmq backup export" printed.
	Signer string
	// Timeout limits each request to the cluster. The default is 30 seconds. The context limits the entire operation.
	Timeout time.Duration
	// Progress, if set, is called when an export or import starts on a mailbox, and after each batch of messages.
	Progress func(Transfer)
	// Unmatched, if set, is called when an import continues an earlier import. It gets the sequence number of each
	// delayed message that is in the mailbox but not in the export. Such a message was cancelled in the old cluster, or
	// was sent after the export was created. The import does not delete it; see [Client.CancelScheduled].
	Unmatched func(mailbox string, seq uint64)
	// UnmatchedDead is like Unmatched, for each dead letter in the mailbox that is not one in the export. It may have
	// been requeued or discarded in the old cluster, and holds its ordering key here until you do the same.
	UnmatchedDead func(mailbox string, seq uint64)
	// Unverified lets [Unpack] open the messages of senders that are not pinned. Unpack cannot look names up, so a node
	// may have forged such a message. The senders are not pinned.
	Unverified bool
}

// A Transfer counts the messages of one mailbox in an export or import.
type Transfer struct {
	Mailbox  string
	Messages uint64 // written to the export, or stored by the import
	Present  uint64 // skipped by the import because an earlier import had processed them
	Expired  uint64 // skipped by the import because they have expired
	Keys     bool   // the export contains the mailbox's private keys, sealed to its owner

	// ReceiptsDropped counts the imported messages that ask for a receipt and will get none, because the receipt
	// mailbox is not in this cluster, or the importing owner may not send to it.
	ReceiptsDropped uint64
}

// requestContext returns the context for one request, which ends after the Timeout.
func (o *TransferOptions) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cmp.Or(o.Timeout, pace.DefaultTimeout))
}

func (o *TransferOptions) reportProgress(t Transfer) {
	if o.Progress != nil {
		o.Progress(t)
	}
}

// Export writes a signed export of mailboxes to w, with their settings and all their messages. The messages stay
// sealed, and are neither leased nor deleted. Retained messages are included, and are imported as retained. The
// principal must own each mailbox, or have the peek and stat permissions on it.
//
// The export contains every message that was in a mailbox when Export started on that mailbox, except for messages that
// were deleted before Export read them. After an error, the output is incomplete, and [Client.Import] and [Unpack]
// reject it.
func (c *Client) Export(ctx context.Context, w io.Writer, o TransferOptions) ([]Transfer, error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	if c.identity() == nil {
		return nil, errs.New(CodeConfig, nil, "exporting needs an identity")
	}
	if err := c.awaitFirstNode(ctx); err != nil {
		return nil, err
	}
	names, err := c.listExportNames(ctx, &o)
	if err != nil {
		return nil, err
	}
	c.self.LookForSwitch(ctx, 0)
	cluster, _ := hex.DecodeString(c.Cluster())
	out, incarnation := export.NewWriter(w, c.identity()), c.Incarnation()
	if err := out.Block(export.BlockOrigin, export.Origin(cluster, incarnation)); err != nil {
		return nil, writeError(err)
	}
	var all []Transfer
	for _, name := range names {
		o.reportProgress(Transfer{Mailbox: name})
		m, err := c.describeForExport(ctx, &o, name)
		if len(o.Mailboxes) == 0 && (errs.Is(err, CodePermissionDenied) || errs.Is(err, CodeNotFound)) {
			continue
		} else if err != nil {
			return nil, c.explainDenial(name, wire.ActionPeek|wire.ActionStat, err)
		}
		t, err := c.exportMailbox(ctx, &o, out, m)
		if err != nil {
			return nil, err
		}
		all = append(all, t)
	}
	if c.Incarnation() != incarnation {
		return nil, errs.Unreachable(errs.ErrRestored, "")
	}
	return all, writeError(cmp.Or(out.Block(export.BlockEnd, nil), out.Close()))
}

// listExportNames returns the sorted names of the selected mailboxes, or of all that the client can list.
func (c *Client) listExportNames(ctx context.Context, o *TransferOptions) (names []string, err error) {
	if len(o.Mailboxes) > 0 {
		return slices.Compact(slices.Sorted(slices.Values(o.Mailboxes))), nil
	}
	for after := ""; ; {
		ctx, stop := o.requestContext(ctx)
		page, next, err := c.fetchMailboxPage(ctx, "", after, wire.PageItems)
		stop()
		for i := range page {
			names = append(names, page[i].Name)
		}
		after = next
		if err != nil || after == "" {
			return names, err
		}
	}
}

// describeForExport fetches what an export stores about a mailbox before its messages. It reads the keys last, so that
// they open all messages below the NextSeq that it has read first.
func (c *Client) describeForExport(ctx context.Context, o *TransferOptions, name string) (*export.Description, error) {
	box, err := c.borrowMailbox(name)
	if err != nil {
		return nil, err
	}
	ctx, stop := o.requestContext(ctx)
	defer stop()
	m := new(export.Description)
	if err := c.callSlot(ctx, box.slot, &wire.MailboxShow{Name: name}, &m.Info); err != nil {
		return nil, err
	}
	// This request only checks that the client may peek.
	if err := c.callSlot(ctx, box.slot, &wire.Peek{Mailbox: m.Ref()}, &wire.PeekReply{}); err != nil {
		return nil, err
	}
	before, err := box.newestRecord()
	if err != nil {
		return nil, err
	}
	var reply wire.ResolveReply
	if err := c.callSlot(ctx, box.slot, &wire.Resolve{Name: name}, &reply); err != nil {
		return nil, err
	}
	m.RawRecord, m.SignedTTL = reply.Record, reply.SignedLife()
	if reply.RecordVersion == 0 {
		return m, nil
	}
	// The export vouches for this very record, so it is checked apart from what the client is resolving meanwhile.
	apart := newMailbox(c, name)
	if shown, err := apart.verifyAndCache(ctx, &reply, c.Incarnation(), before); err != nil {
		return nil, err
	} else if c.self.HasYielded(shown.Signer.Key) {
		return nil, unfinishedSwitchError()
	} else if c.self.IsNamesake(shown.Signer) {
		e := shown.Signer.Namesake()
		if restored, _ := box.keys.HadTakenOver(ctx, shown); restored { // after an error, the general hint applies
			e.Hint = "A restore has given the mailbox back to a former key of this identity. Take it over again, " +
				"and then repeat the export: sealmq mailbox create NAME --ensure"
		} else if c.self.IsFormerKey(shown.Signer.Key) {
			e.Hint = reclaimHint
		}
		return nil, e
	}
	if m.Labels, err = box.fetchLabelsOf(ctx, m.Info.ID); err != nil {
		return nil, err
	}
	// Keys that are to stay with their owner are kept even from a thief of the identity.
	if reply.Owner != c.Principal() || reply.Keys() == wire.KeysLocal {
		return m, nil
	}
	known, err := box.resolve(ctx, 0)
	if err != nil || !box.keys.Owns(known) {
		return m, err
	}
	m.Keyring, err = box.keys.SealForExport(ctx, known)
	if c.self.HasYielded(known.Signer.Key) { // The keyring has shown the switch.
		return nil, unfinishedSwitchError()
	}
	return m, err
}

// exportMailbox writes the description of a mailbox and then its sealed messages to an export.
func (c *Client) exportMailbox(ctx context.Context, o *TransferOptions, out *export.Writer, m *export.Description,
) (Transfer, error) {
	t := Transfer{Mailbox: m.Info.Name, Keys: len(m.Keyring) > 0}
	block := export.Mailbox(&m.Info, m.RawRecord, m.SignedTTL, m.Keyring, m.Labels)
	if err := out.Block(export.BlockMailbox, block); err != nil {
		return t, writeError(err)
	}
	var page wire.PeekReply
	var payload []byte
	peek := wire.Peek{Mailbox: m.Ref(), Before: m.Info.NextSeq}
	for peek.WantRetained(); ; o.reportProgress(t) {
		ctx, stop := o.requestContext(ctx)
		err := c.callSlot(ctx, peek.Mailbox.Slot, &peek, &page)
		stop()
		if err != nil || len(page.Items) == 0 {
			return t, err
		}
		if peek.After, err = export.CheckPage(&page, peek.After); err != nil {
			return t, errs.New(CodeInternal, err, "invalid reply from the node")
		}
		payload = page.Append(payload[:0])
		if err := out.Block(export.BlockMessages, payload); err != nil {
			return t, writeError(err)
		}
		t.Messages += uint64(export.CountMessages(page.Items))
	}
}

// Import copies the mailboxes in an export into this cluster, with their settings, labels, keys and messages. The
// client must use the identity that owns the mailboxes, and its principal needs the manage permission on their names.
// Import verifies the entire export before it changes anything. An export that was created before a rekey requires the
// former identity key, and that key's fingerprint in [TransferOptions.Signer].
//
// Import is idempotent. It can be run again at any time, also with a later export from the same cluster, and stores
// only the messages that it has not processed before. If it fails, it returns the counts so far together with the
// error.
//
// The pins get a consent for each pinned sender of another cluster's messages that this organisation has never signed,
// as from [Pins.AllowEarlier].
//
// Import never evicts messages. It stops with [CodeFull] at a full mailbox, regardless of the mailbox's overflow
// setting. If the export lacks pieces of a large message, Import skips that message, imports all others, and then
// reports it with [CodeBadSeal].
func (c *Client) Import(ctx context.Context, file io.ReadSeeker, o TransferOptions) (all []Transfer, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	if err := c.checkExportNotSwitched(ctx, file); err != nil {
		return nil, err
	}
	contents := map[[16]byte]*export.Contents{}
	check := func(m *exportedMailbox) (pageVisitor, error) {
		_, err := c.loadExportedKeys(m)
		if err == nil && m.Record != nil {
			err = c.checkNotSwitched(m.Record.Owner().Key)
		}
		if err != nil {
			o.reportProgress(Transfer{Mailbox: m.Info.Name}) // errors name no mailbox
		}
		contents[m.Info.ID] = export.NewContents(o.Unmatched != nil)
		return contents[m.Info.ID].AddPage, err
	}
	var importers []*importer
	err = readExport(ctx, file, c.presentOptions(), &o, check, func(m *exportedMailbox) (pageVisitor, error) {
		all = append(all, Transfer{Mailbox: m.Info.Name, Keys: len(m.Keyring) > 0})
		in := &importer{c: c, o: &o, exportedMailbox: m, counts: &all[len(all)-1]}
		in.contents = contents[m.Info.ID]
		if in.contents == nil {
			return nil, errs.New(CodeConfig, nil, "the export changed while it was being read")
		}
		importers = append(importers, in)
		o.reportProgress(*in.counts)
		return func(page *wire.PeekReply) error {
			if err := in.allowPinnedSenders(ctx, page); err != nil {
				return err
			}
			return in.importPage(ctx, page)
		}, in.prepare(ctx)
	})
	if err != nil {
		return all, err
	}
	for n, in := range importers {
		if failed := in.finish(ctx); failed != nil && err == nil {
			o.reportProgress(all[n])
			err = failed
		}
	}
	return all, err
}

// loadExportedKeys returns the private keys of a mailbox, or an error if this client could not receive from it.
func (c *Client) loadExportedKeys(m *exportedMailbox) (*keystore.Ring, error) {
	own := m.Record == nil && m.Info.Owner == c.Principal() || m.Record != nil && c.self.IsSubjectOf(m.Record.Owner())
	if m.BelongedToOtherKey(c.identity()) {
		own = c.self.IsFormerKey(m.Record.Owner().Key)
		if !own {
			former, err := c.opts.former.Load(c.identity(), m.Record.Owner().Key)
			if err != nil {
				return nil, err
			}
			own = former != nil
		}
	}
	if !own {
		e := errs.New(CodePermissionDenied, nil, "a mailbox in the export belongs to another identity")
		e.Hint = "Import it with the identity.key that " + m.Info.Owner + " uses in the old cluster, or select only " +
			"your own mailboxes"
		return nil, e
	}
	ring, err := m.loadRing(c.presentOptions())
	if err == nil && m.closed && ring.LacksAny(m.Info.Waiting) {
		return nil, mailboxkeys.NeedsFormerKey(m.Record.Owner().Key)
	}
	return ring, err
}

// checkSigner refuses an export of an unexpected identity: anybody can change one and sign it anew.
func (o *TransferOptions) checkSigner(signer [32]byte, self *envelope.Identity) error {
	got, want := envelope.Fingerprint(signer), o.Signer
	if want == "" {
		want = envelope.Fingerprint(self.PublicKey())
	}
	if got == want {
		return nil
	}
	e := errs.New(CodeBadSeal, nil, "the export is signed by the identity %s, not by %s", got, want)
	e.Hint = "If someone else created the file, ask them for the fingerprint that sealmq backup export or " +
		"sealmq id show printed, and pass it with --signer. To migrate mailboxes, use the identity.key from the " +
		"old cluster"
	if l, _ := lineage.Verify(self.Lineage(), self.PublicKey()); l.Since(signer) != nil {
		e.Hint = "The signer is a former key of this identity. If that key was stolen, the export could be forged. " +
			"If you created the file, add: --signer " + got
	}
	return e
}

// lineagesOf returns the lineage of the sender of each session in a page, if it has one. Imported messages have no
// principal, so this is the last chance to leave out a lineage that has come with somebody else's certificate.
func (c *Client) lineagesOf(page *wire.PeekReply) ([]wire.Origin, error) {
	origins := page.Origins()
	if !slices.ContainsFunc(origins, func(o wire.Origin) bool { return o.Principal != "" }) {
		return origins, nil
	}
	if err := c.opts.Pins.store.StripOrigins(origins); err != nil {
		return nil, pinstore.CallError(err)
	}
	return origins, nil
}

// Unpacked is a message from an export. Its fields have the same meaning as in [Message].
type Unpacked struct {
	Mailbox  string
	Seq      uint64
	ID       MessageID
	StoredAt time.Time
	Due      time.Time // zero unless it was delayed
	Dead     bool
	Retained bool // it had been acknowledged; see [KeepSetting]

	// Receipt is set if the item is no message, but the cluster's word on how a message ended. It is not authenticated,
	// and the fields below are empty.
	Receipt *Receipt

	// Err is set if the message cannot be opened. The fields below are then empty.
	Err error

	Sender       string
	SenderKey    [32]byte
	Trust        string
	SentAt       time.Time
	Body         []byte
	ContentType  string
	ReplyTo      string
	Correlation  []byte
	TraceContext []byte
	Headers      Headers
	Priority     Priority

	// Large reads the body of a large message, for which Body is nil. It is valid until the callback of [Unpack]
	// returns. It is nil for other messages.
	Large io.Reader
	Size  int64
}

// Unpack opens the messages in an export with the identity in opts, including expired messages, and calls fn for each.
// It needs no cluster and no organisation, and so opens only the messages of pinned senders. It checks seals and
// signatures as a receiver does, and verifies the entire export before it calls fn. If fn returns an error, Unpack
// stops and returns that error.
func Unpack(ctx context.Context, opts Options, file io.ReadSeeker, o TransferOptions, fn func(*Unpacked) error,
) error {
	opts, err := opts.fillDefaults()
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	} else if err != nil {
		return errs.New(CodeConfig, err, "")
	}
	c := &Client{opts: opts, log: opts.Logger, accepted: newAcceptedSessions()} // never connected
	c.initIdentity()
	c.initKeys()
	c.directory = newDirectory(c)
	c.directory.Offline, c.directory.Unverified = true, o.Unverified
	defer opts.Pins.store.Sync()
	return c.unpackExport(ctx, file, o, fn)
}

// Unpack is like the function [Unpack], but looks up the signed names of the senders in the cluster. So it needs no
// pins. The cluster can be any that has those names, and need not have the mailboxes.
func (c *Client) Unpack(ctx context.Context, file io.ReadSeeker, o TransferOptions, fn func(*Unpacked) error) error {
	if err := c.checkUsable(ctx); err != nil {
		return err
	}
	if o.Unverified {
		return errs.New(CodeConfig, nil, "Unverified applies only to the function Unpack, which has no cluster")
	}
	// The sessions of an export have no principals, so they must not get into the cache that receivers use.
	offline := &Client{opts: *c.presentOptions(), log: c.log, accepted: newAcceptedSessions()}
	offline.directory = newDirectory(c)
	offline.directory.Exported = true
	offline.initIdentity()
	return offline.unpackExport(ctx, file, o, fn)
}

// unpackExport opens the messages of an export with a client that was never connected.
func (c *Client) unpackExport(ctx context.Context, file io.ReadSeeker, o TransferOptions, fn func(*Unpacked) error,
) error {
	opts := c.opts
	var pieces export.Spool
	defer pieces.Close()
	check := func(m *exportedMailbox) (pageVisitor, error) {
		_, err := m.loadRing(&opts)
		return skipPages, err
	}
	return readExport(ctx, file, &opts, &o, check, func(m *exportedMailbox) (pageVisitor, error) {
		keys, err := m.loadRing(&opts)
		r := newReader(newMailbox(c, m.Info.Name), &resolved{Ref: m.Ref(), Record: m.Record}, keys)
		r.expired, r.large = true, true
		pieces.Reset()
		return func(page *wire.PeekReply) error {
			origins, err := c.lineagesOf(page)
			if err != nil {
				return err
			}
			for i, init := range page.Inits {
				c.accepted.addHeader(sessionKey{m.Info.ID, envelope.SessionID(m.Info.ID, init)}, init, origins[i])
			}
			acked := page.Acked()
			for _, it := range page.Items {
				if export.LinkOf(it.Body).Piece {
					if err := pieces.AddPiece(m.Info.ID, page.Inits, it.Body); err != nil {
						return spoolError(err)
					}
					continue
				}
				u := &Unpacked{
					Mailbox: m.Info.Name, Seq: it.Seq, StoredAt: transport.TimeOf(it.StoredMillis),
					Due:  transport.TimeOf(it.DueMillis),
					Dead: it.Dead != 0, Retained: acked[it.Seq] != 0,
				}
				u.Err = r.unpack(ctx, u, it.Body, &pieces)
				if m.closed && errs.Is(u.Err, CodeNoKey) {
					u.Err = mailboxkeys.NeedsFormerKey(m.Record.Owner().Key)
				}
				if err := fn(u); err != nil {
					return err
				}
			}
			return nil
		}, err
	})
}
