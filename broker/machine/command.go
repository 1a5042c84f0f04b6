package machine

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

// Kind is the first byte of a command. Its numbers never change their meaning and are never reused. The second byte of
// a command is its version.
type Kind uint8

const (
	KindKeyPut           Kind = 1
	KindKeyDelete        Kind = 2
	KindMailboxCreate    Kind = 10
	KindCreateWithKeys   Kind = 91
	KindMailboxDelete    Kind = 11
	KindKeyRecordPublish Kind = 12
	KindKeyRecordProven  Kind = 60
	KindSessionPut       Kind = 13
	KindMailboxSet       Kind = 14
	KindKeyringPut       Kind = 15
	KindDiscard          Kind = 18
	KindLabelsPut        Kind = 19
	KindSend             Kind = 20
	KindLease            Kind = 21
	KindAck              Kind = 22
	KindNack             Kind = 23
	KindExtend           Kind = 24
	KindRelease          Kind = 25
	KindExpire           Kind = 26
	KindTick             Kind = 27
	KindSendWithRules    Kind = 28
	KindRaise            Kind = 30
	KindSetTime          Kind = 100
	KindChecksum         Kind = 31
	KindMove             Kind = 32
	KindRequeue          Kind = 115
	KindFanout           Kind = 33
	KindRestored         Kind = 35
	KindCancel           Kind = 36
	KindLeaseWorkers     Kind = 37
	KindLeaseBlame       Kind = 120
	KindExtendAlone      Kind = 121
	KindLeasePerKey      Kind = 140
	KindImport           Kind = 53
	KindImportRules      Kind = 145
	KindNackError        Kind = 155
	KindPurge            Kind = 146
	KindUploadDiscard    Kind = 110
	KindPoint            Kind = 38
	KindGrantAdd         Kind = 40
	KindGrantLimited     Kind = 64
	KindGrantRemove      Kind = 41
	KindBlock            Kind = 42
	KindUnblock          Kind = 43
	KindCertificatePut   Kind = 44
	KindCertificateSeen  Kind = 131
	KindRetire           Kind = 132
	KindLayoutPut        Kind = 133
	KindAddressPut       Kind = 134
	KindBackupsPut       Kind = 45
	KindErase            Kind = 46
	KindAudit            Kind = 69
	KindOpen             Kind = 47
	KindEraseNamed       Kind = 50

	KindAckReceipts   Kind = 160
	KindReceiptsPut   Kind = 161
	KindReceiptsDrop  Kind = 162
	KindReceiptsSweep Kind = 163

	KindAccess      Kind = 170
	KindQuotaPut    Kind = 171
	KindForget      Kind = 172
	KindPersonPut   Kind = 173
	KindPersonStore Kind = 174
	KindIssuerPut   Kind = 175

	KindStatementPut  Kind = 176
	KindTitleWithdraw Kind = 177
)

// commandVersion is the version of every command so far.
const commandVersion = 1

// SeqRange is a range of Count consecutive sequence numbers in a mailbox, starting at First.
type SeqRange struct {
	First uint64
	Count uint32
}

// begin appends the kind and version of a command. In all commands but [Send], frame then moves the command up and puts
// its length in front.
func begin(dst []byte, kind Kind) []byte { return append(dst, byte(kind), commandVersion) }

func frame(dst []byte, start int) []byte {
	n := len(dst) - start
	var prefix [binary.MaxVarintLen64]byte
	k := binary.PutUvarint(prefix[:], uint64(n))
	dst = append(dst, prefix[:k]...)
	copy(dst[start+k:], dst[start:start+n])
	copy(dst[start:], prefix[:k])
	return dst
}

func appendRanges(dst []byte, ranges []SeqRange) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(ranges)))
	for _, s := range ranges {
		dst = codec.AppendUvarint(dst, s.First)
		dst = codec.AppendUvarint(dst, uint64(s.Count))
	}
	return dst
}

// readRanges reads ranges, and reuses the memory of dst. It fails r unless they name between 1 and MaxRangeMessages
// numbers.
func readRanges(r *codec.Reader, dst []SeqRange) []SeqRange {
	if dst = readSomeRanges(r, dst); len(dst) == 0 {
		r.Fail(errRange)
	}
	return dst
}

// readSomeRanges is readRanges for a command that may name no numbers.
func readSomeRanges(r *codec.Reader, dst []SeqRange) []SeqRange {
	dst = dst[:0]
	total := uint64(0)
	for range r.Count(MaxRangeMessages, 2) {
		s := SeqRange{First: r.Uvarint(), Count: uint32(r.Length(MaxRangeMessages))}
		if s.First == 0 || s.Count == 0 || s.First+uint64(s.Count) < s.First {
			r.Fail(errRange)
		}
		if total += uint64(s.Count); total > MaxRangeMessages {
			r.Fail(codec.ErrLimit)
		}
		if r.Err() != nil {
			return dst[:0]
		}
		dst = append(dst, s)
	}
	return dst
}

func appendPrincipal(dst []byte, principal string) []byte {
	dst = append(dst, byte(len(principal)))
	return append(dst, principal...)
}

// command is what every type of command implements. Append appends the command to an entry, and decode reads it back.
// decode reuses the slices of its receiver. What it reads shares memory with the input.
type command interface {
	Append(dst []byte) []byte
	decode(r *codec.Reader, n *names)
}

// headBytes is the size of a command's kind and version.
const headBytes = 2

// readHead reads a command's kind and version.
func readHead(r *codec.Reader) (Kind, Code) {
	kind, version := Kind(r.U8()), r.U8()
	switch {
	case r.Err() != nil:
		return 0, CodeMalformed
	case version != commandVersion:
		return 0, CodeUnsupported
	default:
		return kind, CodeOK
	}
}

// writesKeys reports whether commands of the kind write keys/; all others write state/.
func (k Kind) writesKeys() bool { return k == KindKeyPut || k == KindKeyDelete }
