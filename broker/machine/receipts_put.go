package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

const (
	// ReceiptEpoch is the key epoch of the cluster's own receipts.
	ReceiptEpoch = 0
	// MaxReceiptWaitMillis is how long a receipt waits for a target that is full or paused.
	MaxReceiptWaitMillis = 3 * dayMillis
)

// ReceiptsPut stores consecutive receipts from the outbox of the group Source in their target, and advances the
// target's cursor. [Outcome.Codes] has one result for each receipt:
//
//   - CodeOK: it was stored.
//   - CodeExists: the cursor had passed it.
//   - CodeUnsupported: it was dropped, because the target accepts neither of its forms.
//   - CodeExpired: it was dropped, because the target still refuses it after [MaxReceiptWaitMillis].
//   - Any other code: it must wait. The receipts behind it get no result.
type ReceiptsPut struct {
	Target   storage.ReceiptTarget
	Source   uint16
	First    uint64 // the number of the first receipt
	Sessions []SessionItem
	Items    []ReceiptItem
}

// ReceiptItem is one receipt, in the forms in which it can be stored.
type ReceiptItem struct {
	EndedMillis int64
	Cluster     ReceiptForm  // the cluster's own receipt; its Epoch and Session are ignored
	Sealed      *ReceiptForm // is preferred if it is not nil
}

// ReceiptForm is a receipt as a message.
type ReceiptForm struct {
	Session                uint8 // index in Sessions
	Epoch, NotAfterMinutes uint32
	Digest                 [16]byte
	Record                 []byte // the body record

	offset uint32 // of Record in the fields of a decoded command
}

// Append appends the command to an entry.
func (c *ReceiptsPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendU16(c.Target.Append(begin(dst, KindReceiptsPut)), c.Source)
	dst = appendSessions(codec.AppendUvarint(dst, c.First), c.Sessions)
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		it := &c.Items[i]
		dst = it.Cluster.append(codec.AppendU64(dst, uint64(it.EndedMillis)))
		if s := it.Sealed; s != nil {
			dst = s.append(codec.AppendU32(append(dst, 1, s.Session), s.Epoch))
		} else {
			dst = append(dst, 0)
		}
	}
	return frame(dst, start)
}

func (f *ReceiptForm) append(dst []byte) []byte {
	return codec.AppendBytes(append(codec.AppendU32(dst, f.NotAfterMinutes), f.Digest[:]...), f.Record)
}

func (f *ReceiptForm) read(r *codec.Reader, whole int) {
	f.NotAfterMinutes = r.U32()
	f.Digest = r.Array16()
	f.Record = readReceiptRecord(r)
	f.offset = uint32(whole - r.Len() - len(f.Record))
}

func (c *ReceiptsPut) decode(r *codec.Reader, _ *names) {
	whole := r.Len()
	c.Target.Read(r)
	c.Source = r.U16()
	c.First = r.Uvarint()
	c.Sessions = readSessions(r, nil)
	c.Items = make([]ReceiptItem, r.Count(MaxSendItems, 8+4+16+2+1))
	for i := range c.Items {
		it := &c.Items[i]
		it.EndedMillis = int64(r.U64())
		it.Cluster.read(r, whole)
		if r.Length(1) == 0 {
			continue
		}
		it.Sealed = &ReceiptForm{Session: r.U8(), Epoch: r.U32()}
		it.Sealed.read(r, whole)
		if int(it.Sealed.Session) >= len(c.Sessions) || it.Sealed.Epoch == ReceiptEpoch {
			r.Fail(errRange)
		}
	}
	if c.First == 0 || c.First > MaxCounter || len(c.Items) == 0 {
		r.Fail(errRange)
	}
}

// putReceipts stores receipts from a group's outbox in their target mailbox, and advances its cursor for that group. It
// skips receipts that were taken before, stops at one that must wait, and refuses if the target no longer exists.
func (m *Mail) putReceipts(c *ReceiptsPut, o *Outcome) {
	mb, rows := m.findMailbox(c.Target.ID, o)
	if mb == nil || mb.number != c.Target.Number {
		o.Code = CodeNoMailbox
		return
	}
	s, first := sending{mailbox: mb, rows: rows}, mb.queue.next
	taken := rows.receiptsTaken()
	before := taken.Through(c.Source)
	through := before
	for i := 0; i < len(c.Items) && rows.err == nil; i++ {
		n, code := c.First+uint64(i), CodeExists
		if n > through {
			code = s.takeReceipt(c, &c.Items[i], &taken)
		}
		o.addCodes(code, 1)
		if ReceiptWaits(code) {
			break
		}
		through = max(through, n)
	}
	if rows.err != nil {
		return
	}
	if through > before {
		i, found := slices.BinarySearchFunc(taken.Groups, c.Source, func(c storage.ReceiptCursor, group uint16) int {
			return cmp.Compare(c.Group, group)
		})
		if !found {
			taken.Groups = slices.Insert(taken.Groups, i, storage.ReceiptCursor{Group: c.Source})
		}
		taken.Groups[i].Through = through
		rows.putReceiptsTaken(taken)
	}
	mb.queue.finishAppend(rows)
	mb.queue.advanceHead(rows)
	o.Ready = mb.countReady()
	o.Wake = o.Ready > 0 && mb.queue.next > first
}

// ReceiptWaits reports whether a receipt with this result of a [ReceiptsPut] must be offered again.
func ReceiptWaits(code Code) bool {
	return code != CodeOK && code != CodeExists && code != CodeUnsupported && code != CodeExpired
}

// takeReceipt stores the best form of a receipt that the mailbox accepts.
func (s *sending) takeReceipt(c *ReceiptsPut, it *ReceiptItem, taken *storage.ReceiptsTaken) Code {
	mb, rows := s.mailbox, s.rows
	form, epoch := &it.Cluster, uint32(ReceiptEpoch)
	switch {
	case it.Sealed != nil && s.acceptsSealed(it.Sealed):
		form = it.Sealed
		epoch = it.Sealed.Epoch
	case !AcceptsReceipts(mb.row) || uint64(len(form.Record)) > mb.settings.bytes:
		return CodeUnsupported
	}
	code := CodeEpochLimit
	if mb.epochs.canAdd(epoch, mb.settings) {
		code = s.reserveRoom(claim{size: uint64(len(form.Record))})
	}
	if code != CodeOK {
		if rows.confirmedMillis()-it.EndedMillis > MaxReceiptWaitMillis {
			return CodeExpired
		}
		return code
	}
	mb.epochs.add(epoch, mb.queue.next, mb.settings)
	if form == it.Sealed && mb.sessions.keepForReceipt(rows, c.Sessions[form.Session], mb.queue.next) {
		taken.LateSeq = mb.queue.next
	}
	ttl := mb.settings.maxTTLMillis
	if rows.level < levelAdmission {
		ttl = MaxTimeToLiveMillis
	}
	latest := uint32((rows.now + ttl + clockSlackMillis) / minuteMillis)
	mb.countSent(rows)
	mb.appendMessage(rows, storage.Address{
		Index: rows.index, Term: rows.term, StoredMillis: rows.now, Offset: rows.offset + form.offset,
		Length: uint32(len(form.Record)), Epoch: epoch, Digest: form.Digest,
		NotAfterMinutes: s.notAfter(&SendItem{NotAfterMinutes: min(form.NotAfterMinutes, latest)}),
	})
	return CodeOK
}

// acceptsSealed reports whether a sealed receipt can be stored, now or once there is room. Its sender needs no
// permission on the mailbox, so it may use only half of the key epochs that can wait there.
func (s *sending) acceptsSealed(f *ReceiptForm) bool {
	mb := s.mailbox
	_, known := mb.epochs.index(f.Epoch)
	return !s.rows.hasExpired(f.NotAfterMinutes) && uint64(len(f.Record)) <= mb.settings.bytes &&
		(known || len(mb.epochs.list) < mb.settings.epochs()/2)
}

// keepForReceipt keeps the session header of a receipt that gets the number seq. The header belongs to no principal, so
// nobody can send under it. late reports that the header was stored before and that its session is over, so that the
// range of messages that need the header may have been closed.
func (s *sessions) keepForReceipt(rows mailboxRows, item SessionItem, seq uint64) (late bool) {
	if have, ok := s.get(rows, item.ID); ok && have.day == undated {
		return int64(have.notAfterMinutes)*minuteMillis <= rows.now
	}
	now := uint32(rows.now / minuteMillis)
	item.NotAfterMinutes = min(max(item.NotAfterMinutes, now+1), now+MaxSessionMillis/minuteMillis)
	rows.keepHeader([16]byte{}, &item, seq)
	s.cacheSession(item.ID, session{day: undated, notAfterMinutes: item.NotAfterMinutes})
	return false
}

// AcceptsReceipts reports whether a mailbox accepts the cluster's own receipts.
func AcceptsReceipts(row *storage.Mailbox) bool {
	return len(row.Settings) > 0 && SettingsOf(row)[SettingOpens]&OpensReceipts != 0
}
