package node

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Released nodes exchange these bytes, so a line of the file must never change.
func TestPeerVectors(t *testing.T) {
	var got strings.Builder
	add := func(name string, q seedQuestion, reply []byte) {
		fmt.Fprintf(&got, "%s %x %x\n", name, q.append(nil), reply)
	}
	id, empty, code := [16]byte{7, 15: 8}, []byte{seedVersion}, []byte{seedVersion, 3}
	add("begin", seedQuestion{what: seedBegin, id: id},
		(&seedOffer{5, 1 << 16, []storage.Applied{{Index: 7, Term: 1}, {Index: 8, Term: 2}}}).append(nil))
	q := seedQuestion{what: seedPage, id: id, store: storage.Keys, behind: []byte{1, 0, 0x10}}
	page := append(make([]byte, seedPageHeadBytes), "\x01k\x01v"...)
	sealSeedPage(page, q.append(nil), true)
	add("page", q, page)
	add("end", seedQuestion{what: seedEnd, id: id}, empty)
	q = seedQuestion{what: seedDigest, group: 2, index: 7}
	digest, _ := (&checksums{latest: map[uint16][]checksum{2: {{7, [32]byte{9}}}}}).answer(&q)
	add("digest", q, digest)
	made := storage.Backup{Number: 3, TimeMillis: 4, Messages: 5, Lost: 6, Bytes: 7, ShippedBytes: 8}
	add("backup", seedQuestion{what: seedBackup, id: id}, (&runReport{id, 1, 2, made, 9, "why"}).append(nil))
	add("complete", seedQuestion{what: seedComplete}, empty)
	event := machine.Audit{Act: audit.Act{Principal: "p", Kind: audit.NodeAdmit, Subject: "s", Detail: "d"}}
	add("audit", seedQuestion{what: seedAudit, audit: event}, code)
	add("trial", seedQuestion{what: seedTrial, id: id, signer: [32]byte{9}, address: "/b"},
		BackupNode{"", true, "why"}.append(nil))
	add("check", seedQuestion{what: seedChecked, address: "/b"}, BackupNode{"", false, "why"}.append(nil))
	add("setup", seedQuestion{what: seedSetup},
		(&backup.NodeSetup{Node: "a", Omitted: []string{"o"}}).Append([]byte{seedVersion}))
	seen := machine.CertificateSeen{Key: id, UntilMillis: 1, Certificate: []byte("c")}
	add("certificate", seedQuestion{what: seedCertificate, certificate: seen}, code)
	add("standing", seedQuestion{what: seedStanding}, (&standing{true, false, "z", 1, 2, []groupStanding{
		{layout.Replica{Votes: true}, 3, 300, []string{"a", "b#1"}, []string{"c"}}}}).append(nil))
	add("move", seedQuestion{what: seedMove, address: "p:1", client: "c:2", zone: "z"},
		append([]byte{seedVersion}, "why"...))
	held := []Holding{{1, 2, 300, 4, "a", 5, true, false, []string{"a", "b"}, 6, 7, TimeState{time.Second, time.Hour}}}
	add("holdings", seedQuestion{what: seedHoldings, payload: appendHoldings(nil, held)},
		appendHoldings(nil, []Holding{{Group: 2, LacksBodies: true}}))
	add("confirm", seedQuestion{what: seedConfirm, group: 2, payload: append(id[:], id[:]...)},
		codec.AppendU64([]byte{seedVersion, confirmListed}, 7))
	add("ask", seedQuestion{what: seedAsk, group: 2, payload: []byte("q")}, []byte("a"))
	replies := [][]byte{
		loanAnswer(loanWait), append(loanAnswer(loanMore), 'm'), append(loanAnswer(loanLast), 'l'), loanFailure("why"),
	}
	for what, numbers := range [][]uint64{
		loanHasPoint: {7 << 56, 8}, loanWeigh: {0, 5, 9}, loanBodies: {3, 4}, loanSecrets: {5}, loanCheck: nil,
	} {
		part := loanQuestion{id, uint64(what), uint8(what), numbers}
		if what == loanNext {
			part.turn = 9
		}
		add(fmt.Sprint("loan-", what), seedQuestion{what: seedLoan, group: 2, payload: part.append(nil)},
			replies[what%len(replies)])
	}
	s := sampleSurvey()
	add("survey", seedQuestion{what: seedSurvey}, s.append(nil))
	s.logs[0].leads = false
	add("survey-floors", seedQuestion{what: seedSurvey, payload: s.layout.Append(nil)}, s.append(nil))
	q = seedQuestion{what: seedParts, group: 2}
	q.payload = codec.AppendU32(codec.AppendU32(codec.AppendU64(codec.AppendU64(nil, 7), 6), 5), 4)
	parts, _ := answerParts(&q, time.Hour, func(uint16, uint64, uint64, int, int) ([]byte, error) {
		return []byte("body"), nil
	})
	add("parts", q, parts)
	put := machine.StatementPut{Items: []machine.StatementItem{{ID: storage.StatementID{9}, Statement: []byte("s")}}}
	add("statements", seedQuestion{what: seedStatements, payload: put.AppendFields(nil)}, code)

	if want, err := os.ReadFile("../internal/peerrpc/testdata/vectors.txt"); string(want) != got.String() {
		t.Errorf("the encodings have changed (%v):\n%s", err, &got)
	}
}
