package peerrpc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// examples returns the calls of testdata/vectors.txt by name, and the parts of the loans among them.
func examples() (map[string]Call, []Request) {
	id := [16]byte{7, 15: 8}
	page := &SnapshotPage{ID: id, Store: storage.Keys, After: []byte{1, 0, 0x10}}
	page.Reply.Rows = []byte("\x01k\x01v")
	page.Reply.Last = true
	made := storage.Backup{Number: 3, TimeMillis: 4, Messages: 5, Lost: 6, Bytes: 7, ShippedBytes: 8}
	act := audit.Act{Principal: "p", Kind: audit.NodeAdmit, Subject: "s", Detail: "d"}
	seen := machine.CertificateSeen{Key: id, UntilMillis: 1, Certificate: []byte("c")}
	put := machine.StatementPut{Items: []machine.StatementItem{{ID: storage.StatementID{9}, Statement: []byte("s")}}}
	floors := layout.First([]layout.Node{{Name: "a", Floor: 1, Lost: true}}, 0)
	survey := func(leads bool) NodeSurvey {
		log := LogSurvey{true, false, leads, 9, EntryID{8, 7}, EntryID{6, 5}, []string{"c"}}
		return NodeSurvey{"a#1", []string{"b"}, []LogSurvey{log}, floors}
	}
	applied := []storage.Applied{{Index: 7, Term: 1}, {Index: 8, Term: 2}}
	group := GroupStatus{layout.Replica{Votes: true}, 3, 300, []string{"a", "b#1"}, []string{"c"}}
	held := Holding{1, 2, 300, 4, "a", 5, true, false, []string{"a", "b"}, 6, 7, TimeState{time.Second, time.Hour}}
	leader := raftlog.Witness{Replica: "a", Term: 7, Voters: []string{"a", "b"}}
	calls := map[string]Call{
		"begin":         &SnapshotBegin{id, SnapshotOffer{5, 1 << 16, applied}},
		"page":          page,
		"end":           &SnapshotEnd{id},
		"digest":        &Digest{2, 7, [32]byte{9}},
		"backup":        &BackupProgress{id, false, BackupReport{1, 2, 9, made, "why", ""}},
		"backup-exact":  &BackupProgress{id, true, BackupReport{Backup: storage.Backup{Exactness: 1}, Retrying: "r"}},
		"follow-ledger": &FollowLedger{2},
		"lacks-point":   &LacksPoint{2, id, false, true},
		"quorum-read":   &QuorumRead{[]Witness{{leader, 2, 300}}},
		"cut":           &BackupCut{id, 3, CutMark, 5, []uint64{8, 9}},
		"complete":      &Complete{},
		"audit":         &RecordAudit{machine.Audit{Act: act}, Outcome{3}},
		"trial":         &DestinationTrial{id, [32]byte{9}, "/b", Verdict{true, "why"}},
		"check":         &DestinationCheck{"/b", Verdict{false, "why"}, 0},
		"setup":         &NodeSetup{backup.NodeSetup{Node: "a", Omitted: []string{"o"}}},
		"listeners":     &NodeListeners{[]backup.Setting{{Key: "k", Value: "v"}}},
		"certificate":   &KeepCertificate{seen, Outcome{3}},
		"standing":      &ReplicaStatus{NodeStatus{true, false, "z", 1, 2, []GroupStatus{group}}},
		"move":          &Announce{"p:1", "c:2", "z", "why"},
		"holdings":      &ExchangeHoldings{[]Holding{held}, []Holding{{Group: 2, LacksBodies: true}}},
		"confirm":       &ConfirmReplica{2, [][16]byte{id, id}, Confirmation{Applied: 7, Listed: true}},
		"ask":           &GroupQuestion{2, []byte("q"), []byte("a")},
		"survey":        &Survey{nil, survey(true)},
		"survey-floors": &Survey{floors, survey(false)},
		"parts":         &EntryParts{2, []EntryPart{{7, 6, 5, 4}}, []byte("body")},
		"statements":    &KeepStatements{put, Outcome{3}},
	}
	parts := []Request{
		&LoanNext{}, &LoanOpen{}, &LoanRows{}, &LoanHasPoint{id}, &LoanWeigh{[]uint64{0, 5, 9}}, &LoanRelease{},
		&LoanBodies{3, 4}, &LoanSecrets{5}, &LoanCheck{}, &LoanExactness{},
	}
	pages := []LoanPage{{LoanWait, nil}, {LoanMore, []byte("m")}, {LoanLast, []byte("l")}, {LoanFailed, []byte("why")}}
	for i, part := range parts {
		calls[fmt.Sprint("loan-", i)] = &Loan{2, id, uint64(cmp.Or(i, 9)), AppendRequest(nil, part), pages[i%4]}
	}
	return calls, parts
}

// blank returns an empty value of the same type as r.
func blank[R Request](r R) R { return reflect.New(reflect.TypeOf(r).Elem()).Interface().(R) }

// The file has a name, a request and a reply in each line, as version 0.3.0 encodes them. A line must never change.
func TestPeerVectors(t *testing.T) {
	file, err := os.ReadFile("testdata/vectors.txt")
	if err != nil {
		t.Fatal(err)
	}
	calls, _ := examples()
	for line := range strings.Lines(string(file)) {
		var name string
		var request, reply []byte
		if _, err := fmt.Sscanf(line, "%s %x %x", &name, &request, &reply); err != nil {
			t.Fatal(err)
		}
		decoded := blank(calls[name])
		err := errors.Join(Decode(request[2:], decoded.RequestFields), Decode(reply, decoded.ReplyFields))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, c := range []Call{calls[name], decoded} {
			if got := fmt.Sprintf("%s %x %x\n", name, EncodeRequest(c), Encode(nil, c.ReplyFields)); got != line {
				t.Errorf("got\n%swant\n%s", got, line)
			}
		}
		delete(calls, name)
	}
	for name := range calls {
		t.Errorf("%s has no vector", name)
	}
}

func TestTruncatedRepliesAreRefused(t *testing.T) {
	calls, _ := examples()
	for _, name := range strings.Fields("begin page digest audit setup standing holdings confirm survey") {
		reply := Encode(nil, calls[name].ReplyFields)
		for n := range reply {
			if err := Decode(reply[:n], calls[name].ReplyFields); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s, %d of %d bytes: %v", name, n, len(reply), err)
			}
		}
	}
}

func TestInvalidRequestsAreRefused(t *testing.T) {
	for name, r := range map[string]Request{
		"too many parts":    &EntryParts{Parts: make([]EntryPart, MaxParts+1)},
		"too many bounds":   &LoanWeigh{make([]uint64, MaxLoanBounds+1)},
		"one bound":         &LoanWeigh{[]uint64{1}},
		"descending bounds": &LoanWeigh{[]uint64{2, 1}},
		"turn 0":            &Loan{Part: AppendRequest(nil, &LoanRows{})},
		"no opening":        &Loan{Turn: 1, Part: AppendRequest(nil, &LoanRows{})},
		"a second opening":  &Loan{Turn: 2, Part: AppendRequest(nil, &LoanOpen{})},
	} {
		if Decode(Encode(nil, r.RequestFields), blank(r).RequestFields) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	if Decode(make([]byte, 2+23), new(EntryParts).RequestFields) == nil {
		t.Error("a truncated part is accepted")
	}
}

func TestSnapshotPageIsBoundToItsRequest(t *testing.T) {
	calls, _ := examples()
	reply := Encode(nil, calls["page"].ReplyFields)
	if Decode(reply, new(SnapshotPage).ReplyFields) == nil {
		t.Error("a page answers another request")
	}
	for i := range reply {
		changed := bytes.Clone(reply)
		changed[i] ^= 1
		if Decode(changed, calls["page"].ReplyFields) == nil {
			t.Errorf("a page is accepted with byte %d changed", i)
		}
	}
}

func TestTableRoutesOnlyValidRequests(t *testing.T) {
	row := Handle(func(from string, c *Digest) error {
		c.Reply = [32]byte{from[0], byte(c.Index)}
		return nil
	})
	client := Client{Self: "a", Local: NewTable(row)}
	call := &Digest{Index: 7}
	if err := client.Call(t.Context(), "a", call); err != nil || call.Reply != [32]byte{'a', 7} {
		t.Errorf("the reply is %x: %v", call.Reply, err)
	}
	valid := EncodeRequest(call)
	invalid := [][]byte{EncodeRequest(&Complete{}), append(bytes.Clone(valid), 0), AppendRequest([]byte{2}, call)}
	for n := range valid {
		invalid = append(invalid, valid[:n])
	}
	for _, request := range invalid {
		if _, err := client.Local.Serve("b", request); !errors.Is(err, ErrMalformed) {
			t.Errorf("%x: %v", request, err)
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("two rows have one operation")
		}
	}()
	NewTable(row, row)
}

// Whatever is decoded has an encoding that can be decoded too.
func FuzzPeerMessages(f *testing.F) {
	calls, requests := examples()
	for _, c := range calls {
		f.Add(Encode(nil, c.ReplyFields))
		requests = append(requests, c)
	}
	for _, r := range requests {
		f.Add(Encode(nil, r.RequestFields))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		check := func(visit func(*Fields)) {
			if Decode(b, visit) != nil {
				return
			}
			encoded := Encode(nil, visit)
			if err := Decode(encoded, visit); err != nil {
				t.Errorf("%x is encoded as %x: %v", b, encoded, err)
			}
		}
		for _, r := range requests {
			check(blank(r).RequestFields)
		}
		for _, c := range calls {
			check(blank(c).ReplyFields)
		}
	})
}
