package wire

import (
	"bytes"
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func FuzzHello(f *testing.F)                { fuzzMessage(f, TypeHello) }
func FuzzHelloReply(f *testing.F)           { fuzzMessage(f, TypeHelloReply) }
func FuzzFailure(f *testing.F)              { fuzzMessage(f, TypeFailure) }
func FuzzPing(f *testing.F)                 { fuzzMessage(f, TypePing) }
func FuzzPong(f *testing.F)                 { fuzzMessage(f, TypePong) }
func FuzzGoAway(f *testing.F)               { fuzzMessage(f, TypeGoAway) }
func FuzzDone(f *testing.F)                 { fuzzMessage(f, TypeDone) }
func FuzzSend(f *testing.F)                 { fuzzMessage(f, TypeSend) }
func FuzzSendMany(f *testing.F)             { fuzzMessage(f, TypeSendMany) }
func FuzzSendManyReply(f *testing.F)        { fuzzMessage(f, TypeSendManyReply) }
func FuzzSendReply(f *testing.F)            { fuzzMessage(f, TypeSendReply) }
func FuzzFanout(f *testing.F)               { fuzzMessage(f, TypeFanout) }
func FuzzFanoutReply(f *testing.F)          { fuzzMessage(f, TypeFanoutReply) }
func FuzzSessionPut(f *testing.F)           { fuzzMessage(f, TypeSessionPut) }
func FuzzSessionPutReply(f *testing.F)      { fuzzMessage(f, TypeSessionPutReply) }
func FuzzSessionGet(f *testing.F)           { fuzzMessage(f, TypeSessionGet) }
func FuzzSessionGetReply(f *testing.F)      { fuzzMessage(f, TypeSessionGetReply) }
func FuzzPull(f *testing.F)                 { fuzzMessage(f, TypePull) }
func FuzzSubscribe(f *testing.F)            { fuzzMessage(f, TypeSubscribe) }
func FuzzCredit(f *testing.F)               { fuzzMessage(f, TypeCredit) }
func FuzzUnsubscribe(f *testing.F)          { fuzzMessage(f, TypeUnsubscribe) }
func FuzzSubscriptionEnd(f *testing.F)      { fuzzMessage(f, TypeSubscriptionEnd) }
func FuzzDeliver(f *testing.F)              { fuzzMessage(f, TypeDeliver) }
func FuzzPatternSubscribe(f *testing.F)     { fuzzMessage(f, TypePatternSubscribe) }
func FuzzPatternMatches(f *testing.F)       { fuzzMessage(f, TypePatternMatches) }
func FuzzPatternCredit(f *testing.F)        { fuzzMessage(f, TypePatternCredit) }
func FuzzDeliverMany(f *testing.F)          { fuzzMessage(f, TypeDeliverMany) }
func FuzzAckMany(f *testing.F)              { fuzzMessage(f, TypeAckMany) }
func FuzzAck(f *testing.F)                  { fuzzMessage(f, TypeAck) }
func FuzzNack(f *testing.F)                 { fuzzMessage(f, TypeNack) }
func FuzzExtend(f *testing.F)               { fuzzMessage(f, TypeExtend) }
func FuzzLeaseReply(f *testing.F)           { fuzzMessage(f, TypeLeaseReply) }
func FuzzMailboxCreate(f *testing.F)        { fuzzMessage(f, TypeMailboxCreate) }
func FuzzMailboxCreateReply(f *testing.F)   { fuzzMessage(f, TypeMailboxCreateReply) }
func FuzzMailboxShow(f *testing.F)          { fuzzMessage(f, TypeMailboxShow) }
func FuzzMailboxInfo(f *testing.F)          { fuzzMessage(f, TypeMailboxInfo) }
func FuzzMailboxList(f *testing.F)          { fuzzMessage(f, TypeMailboxList) }
func FuzzMailboxListReply(f *testing.F)     { fuzzMessage(f, TypeMailboxListReply) }
func FuzzMailboxDelete(f *testing.F)        { fuzzMessage(f, TypeMailboxDelete) }
func FuzzMailboxSet(f *testing.F)           { fuzzMessage(f, TypeMailboxSet) }
func FuzzDeadList(f *testing.F)             { fuzzMessage(f, TypeDeadList) }
func FuzzDeadListReply(f *testing.F)        { fuzzMessage(f, TypeDeadListReply) }
func FuzzDeadMove(f *testing.F)             { fuzzMessage(f, TypeDeadMove) }
func FuzzScheduledList(f *testing.F)        { fuzzMessage(f, TypeScheduledList) }
func FuzzScheduledListReply(f *testing.F)   { fuzzMessage(f, TypeScheduledListReply) }
func FuzzScheduledCancel(f *testing.F)      { fuzzMessage(f, TypeScheduledCancel) }
func FuzzKeyRecordPublish(f *testing.F)     { fuzzMessage(f, TypeKeyRecordPublish) }
func FuzzResolve(f *testing.F)              { fuzzMessage(f, TypeResolve) }
func FuzzResolveReply(f *testing.F)         { fuzzMessage(f, TypeResolveReply) }
func FuzzKeyLookup(f *testing.F)            { fuzzMessage(f, TypeKeyLookup) }
func FuzzKeyLookupReply(f *testing.F)       { fuzzMessage(f, TypeKeyLookupReply) }
func FuzzKeyringGet(f *testing.F)           { fuzzMessage(f, TypeKeyringGet) }
func FuzzKeyringReply(f *testing.F)         { fuzzMessage(f, TypeKeyringReply) }
func FuzzKeyringPut(f *testing.F)           { fuzzMessage(f, TypeKeyringPut) }
func FuzzLabelsGet(f *testing.F)            { fuzzMessage(f, TypeLabelsGet) }
func FuzzLabelsReply(f *testing.F)          { fuzzMessage(f, TypeLabelsReply) }
func FuzzLabelsPut(f *testing.F)            { fuzzMessage(f, TypeLabelsPut) }
func FuzzMailboxEnsure(f *testing.F)        { fuzzMessage(f, TypeMailboxEnsure) }
func FuzzMailboxEnsureReply(f *testing.F)   { fuzzMessage(f, TypeMailboxEnsureReply) }
func FuzzPeek(f *testing.F)                 { fuzzMessage(f, TypePeek) }
func FuzzPeekReply(f *testing.F)            { fuzzMessage(f, TypePeekReply) }
func FuzzUploadShow(f *testing.F)           { fuzzMessage(f, TypeUploadShow) }
func FuzzUploadInfo(f *testing.F)           { fuzzMessage(f, TypeUploadInfo) }
func FuzzUploadList(f *testing.F)           { fuzzMessage(f, TypeUploadList) }
func FuzzUploadListReply(f *testing.F)      { fuzzMessage(f, TypeUploadListReply) }
func FuzzRetainedDiscard(f *testing.F)      { fuzzMessage(f, TypeRetainedDiscard) }
func FuzzRetainedDiscardReply(f *testing.F) { fuzzMessage(f, TypeRetainedDiscardReply) }
func FuzzUploadDiscard(f *testing.F)        { fuzzMessage(f, TypeUploadDiscard) }
func FuzzReceiptResolve(f *testing.F)       { fuzzMessage(f, TypeReceiptResolve) }
func FuzzAckReceipts(f *testing.F)          { fuzzMessage(f, TypeAckReceipts) }
func FuzzMailboxProlong(f *testing.F)       { fuzzMessage(f, TypeMailboxProlong) }
func FuzzMailboxProlongReply(f *testing.F)  { fuzzMessage(f, TypeMailboxProlongReply) }
func FuzzMessageDelete(f *testing.F)        { fuzzMessage(f, TypeMessageDelete) }
func FuzzMessageDeleteReply(f *testing.F)   { fuzzMessage(f, TypeMessageDeleteReply) }
func FuzzMailboxRetry(f *testing.F)         { fuzzMessage(f, TypeMailboxRetry) }
func FuzzMailboxRetryReply(f *testing.F)    { fuzzMessage(f, TypeMailboxRetryReply) }
func FuzzMailboxPurge(f *testing.F)         { fuzzMessage(f, TypeMailboxPurge) }
func FuzzMailboxPurgeReply(f *testing.F)    { fuzzMessage(f, TypeMailboxPurgeReply) }
func FuzzBrowse(f *testing.F)               { fuzzMessage(f, TypeBrowse) }
func FuzzBrowseReply(f *testing.F)          { fuzzMessage(f, TypeBrowseReply) }
func FuzzPieceGet(f *testing.F)             { fuzzMessage(f, TypePieceGet) }
func FuzzImport(f *testing.F)               { fuzzMessage(f, TypeImport) }
func FuzzImportReply(f *testing.F)          { fuzzMessage(f, TypeImportReply) }
func FuzzGrantAdd(f *testing.F)             { fuzzMessage(f, TypeGrantAdd) }
func FuzzGrantAddReply(f *testing.F)        { fuzzMessage(f, TypeGrantAddReply) }
func FuzzGrantRemove(f *testing.F)          { fuzzMessage(f, TypeGrantRemove) }
func FuzzGrantRemoveReply(f *testing.F)     { fuzzMessage(f, TypeGrantRemoveReply) }
func FuzzGrantList(f *testing.F)            { fuzzMessage(f, TypeGrantList) }
func FuzzGrantListReply(f *testing.F)       { fuzzMessage(f, TypeGrantListReply) }
func FuzzNodeShow(f *testing.F)             { fuzzMessage(f, TypeNodeShow) }
func FuzzNodeInfo(f *testing.F)             { fuzzMessage(f, TypeNodeInfo) }
func FuzzMailboxExplain(f *testing.F)       { fuzzMessage(f, TypeMailboxExplain) }
func FuzzMailboxCondition(f *testing.F)     { fuzzMessage(f, TypeMailboxCondition) }
func FuzzMailboxSurvey(f *testing.F)        { fuzzMessage(f, TypeMailboxSurvey) }
func FuzzMailboxSurveyReply(f *testing.F)   { fuzzMessage(f, TypeMailboxSurveyReply) }
func FuzzKeyStatus(f *testing.F)            { fuzzMessage(f, TypeKeyStatus) }
func FuzzKeyStatusReply(f *testing.F)       { fuzzMessage(f, TypeKeyStatusReply) }
func FuzzNodeRestart(f *testing.F)          { fuzzMessage(f, TypeNodeRestart) }
func FuzzNodeRestartReply(f *testing.F)     { fuzzMessage(f, TypeNodeRestartReply) }
func FuzzAuditList(f *testing.F)            { fuzzMessage(f, TypeAuditList) }
func FuzzAuditListReply(f *testing.F)       { fuzzMessage(f, TypeAuditListReply) }
func FuzzKeyRotate(f *testing.F)            { fuzzMessage(f, TypeKeyRotate) }
func FuzzMailboxErase(f *testing.F)         { fuzzMessage(f, TypeMailboxErase) }
func FuzzErasureGet(f *testing.F)           { fuzzMessage(f, TypeErasureGet) }
func FuzzErasureStatement(f *testing.F)     { fuzzMessage(f, TypeErasureStatement) }
func FuzzBlockAdd(f *testing.F)             { fuzzMessage(f, TypeBlockAdd) }
func FuzzBlockAddReply(f *testing.F)        { fuzzMessage(f, TypeBlockAddReply) }
func FuzzKeyRevoke(f *testing.F)            { fuzzMessage(f, TypeKeyRevoke) }
func FuzzBlockRemove(f *testing.F)          { fuzzMessage(f, TypeBlockRemove) }
func FuzzBlockRemoveReply(f *testing.F)     { fuzzMessage(f, TypeBlockRemoveReply) }
func FuzzBlockList(f *testing.F)            { fuzzMessage(f, TypeBlockList) }
func FuzzBlockListReply(f *testing.F)       { fuzzMessage(f, TypeBlockListReply) }
func FuzzQuotaSet(f *testing.F)             { fuzzMessage(f, TypeQuotaSet) }
func FuzzHistoryGet(f *testing.F)           { fuzzMessage(f, TypeHistoryGet) }
func FuzzHistoryReply(f *testing.F)         { fuzzMessage(f, TypeHistoryReply) }
func FuzzQuotaList(f *testing.F)            { fuzzMessage(f, TypeQuotaList) }
func FuzzQuotaListReply(f *testing.F)       { fuzzMessage(f, TypeQuotaListReply) }
func FuzzMetadataGet(f *testing.F)          { fuzzMessage(f, TypeMetadataGet) }
func FuzzMetadataReply(f *testing.F)        { fuzzMessage(f, TypeMetadataReply) }
func FuzzMetadataErase(f *testing.F)        { fuzzMessage(f, TypeMetadataErase) }
func FuzzAccountChange(f *testing.F)        { fuzzMessage(f, TypeAccountChange) }
func FuzzAccountList(f *testing.F)          { fuzzMessage(f, TypeAccountList) }
func FuzzAccountListReply(f *testing.F)     { fuzzMessage(f, TypeAccountListReply) }
func FuzzAccountStore(f *testing.F)         { fuzzMessage(f, TypeAccountStore) }
func FuzzIssuerNote(f *testing.F)           { fuzzMessage(f, TypeIssuerNote) }
func FuzzConnectionList(f *testing.F)       { fuzzMessage(f, TypeConnectionList) }
func FuzzConnectionListReply(f *testing.F)  { fuzzMessage(f, TypeConnectionListReply) }
func FuzzConnectionClose(f *testing.F)      { fuzzMessage(f, TypeConnectionClose) }
func FuzzAddressChange(f *testing.F)        { fuzzMessage(f, TypeAddressChange) }
func FuzzAddressChangeReply(f *testing.F)   { fuzzMessage(f, TypeAddressChangeReply) }
func FuzzAddressList(f *testing.F)          { fuzzMessage(f, TypeAddressList) }
func FuzzAddressListReply(f *testing.F)     { fuzzMessage(f, TypeAddressListReply) }
func FuzzAuditNote(f *testing.F)            { fuzzMessage(f, TypeAuditNote) }
func FuzzStatementPut(f *testing.F)         { fuzzMessage(f, TypeStatementPut) }
func FuzzStatementList(f *testing.F)        { fuzzMessage(f, TypeStatementList) }
func FuzzStatementListReply(f *testing.F)   { fuzzMessage(f, TypeStatementListReply) }
func FuzzCertificatePut(f *testing.F)       { fuzzMessage(f, TypeCertificatePut) }
func FuzzCertificateGet(f *testing.F)       { fuzzMessage(f, TypeCertificateGet) }
func FuzzCertificateGetReply(f *testing.F)  { fuzzMessage(f, TypeCertificateGetReply) }
func FuzzPrincipalList(f *testing.F)        { fuzzMessage(f, TypePrincipalList) }
func FuzzPrincipalListReply(f *testing.F)   { fuzzMessage(f, TypePrincipalListReply) }
func FuzzSlotMap(f *testing.F)              { fuzzMessage(f, TypeSlotMap) }
func FuzzSlotMapReply(f *testing.F)         { fuzzMessage(f, TypeSlotMapReply) }
func FuzzClusterStatus(f *testing.F)        { fuzzMessage(f, TypeClusterStatus) }
func FuzzClusterStatusReply(f *testing.F)   { fuzzMessage(f, TypeClusterStatusReply) }
func FuzzNodeList(f *testing.F)             { fuzzMessage(f, TypeNodeList) }
func FuzzNodeListReply(f *testing.F)        { fuzzMessage(f, TypeNodeListReply) }
func FuzzNodeChange(f *testing.F)           { fuzzMessage(f, TypeNodeChange) }
func FuzzClusterSet(f *testing.F)           { fuzzMessage(f, TypeClusterSet) }
func FuzzClockConfirm(f *testing.F)         { fuzzMessage(f, TypeClockConfirm) }
func FuzzUpgradeFinish(f *testing.F)        { fuzzMessage(f, TypeUpgradeFinish) }
func FuzzBackupInit(f *testing.F)           { fuzzMessage(f, TypeBackupInit) }
func FuzzBackupSchedule(f *testing.F)       { fuzzMessage(f, TypeBackupSchedule) }
func FuzzBackupCreate(f *testing.F)         { fuzzMessage(f, TypeBackupCreate) }
func FuzzBackupCancel(f *testing.F)         { fuzzMessage(f, TypeBackupCancel) }
func FuzzBackupVerified(f *testing.F)       { fuzzMessage(f, TypeBackupVerified) }
func FuzzBackupOpen(f *testing.F)           { fuzzMessage(f, TypeBackupOpen) }
func FuzzBackupStatus(f *testing.F)         { fuzzMessage(f, TypeBackupStatus) }
func FuzzBackupStatusReply(f *testing.F)    { fuzzMessage(f, TypeBackupStatusReply) }

// fuzzMessage fuzzes the decoder of one type, beginning with the vectors and with random messages of the type.
func fuzzMessage(f *testing.F, typ Type) {
	for _, v := range vectors(f) {
		if typeByName(v.typ) == typ {
			f.Add(v.bytes)
		}
	}
	for i := range 20 {
		f.Add(seeded(uint64(i)).message(typ).Append(nil))
	}
	used := seeded(99).message(typ)
	f.Fuzz(func(t *testing.T, payload []byte) {
		m := New(typ)
		err := m.Decode(payload)
		again := used.Decode(payload)
		if (err == nil) != (again == nil) {
			t.Fatalf("fresh: %v, used: %v", err, again)
		}
		if err != nil {
			var decode *DecodeError
			if !errors.As(err, &decode) || decode.Type != typ {
				t.Fatalf("%v is not a DecodeError of %v", err, typ)
			}
			return
		}
		if got := m.Append(nil); !bytes.Equal(got, payload) {
			t.Fatalf("%x encodes to %x", payload, got)
		}
		if got := used.Append(nil); !bytes.Equal(got, payload) {
			t.Fatalf("%x encodes to %x from a used message", payload, got)
		}
		if m.Decode(payload[:len(payload)-1]) == nil {
			t.Fatalf("%x parses without its last byte", payload)
		}
	})
}

// FuzzFrameReader reads the same bytes whole and in pieces.
func FuzzFrameReader(f *testing.F) {
	for _, v := range vectors(f) {
		if v.typ == "frames" || v.typ == "frames_open" {
			f.Add(v.bytes, v.typ == "frames_open")
		}
	}
	stream, _ := frames(seeded(3))
	f.Add(stream, true)
	f.Fuzz(func(t *testing.T, stream []byte, open bool) {
		read := func(src io.Reader) ([][]byte, error) {
			reader := NewFrameReader(src)
			if open {
				reader.SetLimit(FrameBytes)
			}
			return readAll(reader)
		}
		whole, err := read(bytes.NewReader(stream))
		pieces, errPieces := read(iotest.OneByteReader(bytes.NewReader(stream)))
		if !slices.EqualFunc(whole, pieces, bytes.Equal) || (err == io.EOF) != (errPieces == io.EOF) {
			t.Fatalf("whole: %d frames, %v; in pieces: %d frames, %v", len(whole), err, len(pieces), errPieces)
		}
		joined := slices.Concat(whole...)
		if !bytes.HasPrefix(stream, joined) || err == io.EOF && len(joined) != len(stream) {
			t.Fatalf("read %x from %x, %v", joined, stream, err)
		}
	})
}

func FuzzClearHeader(f *testing.F) {
	for _, v := range vectors(f) {
		if v.typ == "clear_header" {
			f.Add(v.bytes)
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := ParseClearHeader(b)
		cut, rest, errCut := CutClearHeader(b)
		if err == nil && (errCut != nil || len(rest) != 0) {
			t.Fatalf("parses, cuts to %x, %v", rest, errCut)
		}
		if errCut != nil {
			return
		}
		if got := append(AppendClearHeader(nil, &cut), rest...); !bytes.Equal(got, b) {
			t.Fatalf("%x encodes to %x", b, got)
		}
		if err == nil && !bytes.Equal(AppendClearHeader(nil, &h), b) {
			t.Fatalf("%x parses and cuts differently", b)
		}
		h.Needs()
		h.OrderingKey()
		h.NotBeforeMinutes()
		h.Priority()
	})
}

func FuzzHandle(f *testing.F) {
	for _, v := range vectors(f) {
		if v.typ == "handle" {
			f.Add(string(v.bytes))
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		h, err := ParseHandle(text)
		if _, digest := CutHandle(text); err == nil && JoinHandle(EncodeHandle(h), digest) != text {
			t.Fatalf("%q is %+v, which is %q", text, h, EncodeHandle(h))
		}
	})
}

var (
	nameForm    = regexp.MustCompile(`\A[a-z0-9][a-z0-9_-]*(\.[a-z0-9][a-z0-9_-]*)*\z`)
	patternForm = regexp.MustCompile(`\A(([a-z0-9][a-z0-9_-]*|\*)(\.([a-z0-9][a-z0-9_-]*|\*))*(\.>)?|>)\z`)
)

func FuzzNames(f *testing.F) {
	for _, v := range vectors(f) {
		if v.typ == "name" || v.typ == "pattern" {
			f.Add(string(v.bytes))
		}
	}
	f.Fuzz(func(t *testing.T, s string) {
		fits := len(s) <= NameBytes
		if got, want := CheckName(s) == nil, fits && nameForm.MatchString(s); got != want {
			t.Errorf("%q is a name: %v", s, got)
		}
		if got, want := CheckPattern(s) == nil, fits && patternForm.MatchString(s); got != want {
			t.Errorf("%q is a pattern: %v", s, got)
		}
		if SlotOf(s) >= Slots {
			t.Errorf("slot %d", SlotOf(s))
		}
	})
}

func TestEveryDecoderIsFuzzed(t *testing.T) {
	source, err := os.ReadFile("fuzz_test.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, typ := range Types() {
		name := strings.ReplaceAll(typ.String(), "_", "")
		if !strings.Contains(strings.ToLower(string(source)), "fuzzmessage(f, type"+name+")") {
			t.Errorf("no fuzz target for %v", typ)
		}
	}
}
