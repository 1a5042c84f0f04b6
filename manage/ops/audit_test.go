package ops

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// auditExport returns the lines of an export with an event by each principal, and its head.
func auditExport(head AuditHead, by ...string) (lines []string, _ AuditHead) {
	for _, who := range by {
		e := audit.Event{Number: head.number + 1, TimeMillis: 1, Previous: head.hash, Act: audit.Act{
			Principal: who, Kind: audit.GrantAdd, Mailbox: [16]byte{0xab}, Detail: "on=> ?",
		}}
		head = AuditHead{e.Number, audit.Hash(e.Append(nil))}
		lines = append(lines, string(api.Marshal(api.AuditEventOf(api.AuditEventKind, &admin.AuditEvent{
			Number: e.Number, Time: time.UnixMilli(1), By: who, Act: e.Kind, Mailbox: e.Mailbox, Detail: e.Detail,
			Previous: e.Previous, Hash: head.hash,
		}))))
	}
	return append(lines, string(api.Marshal(api.AuditHead{Kind: api.AuditHeadKind, Version: 1, Events: uint64(len(by)),
		Head: head.String()}))), head
}

func TestChangedAuditLogIsFoundOut(t *testing.T) {
	lines, saved := auditExport(AuditHead{}, "ada", "eve", "bob")
	later, next := auditExport(saved, "cyd")
	latest, _ := auditExport(next, "dan")
	rewritten, _ := auditExport(AuditHead{}, "ada", "ada", "bob", "cyd")
	shortened, _ := auditExport(AuditHead{}, "ada", "eve")
	empty, _ := auditExport(saved)
	whole := strings.Join(lines, "")
	verify := func(lines ...string) int {
		file := strings.NewReader(strings.Join(lines, ""))
		if err := (&AuditVerifier{Saved: AuditHeads{0: saved}}).VerifyExport(file); err != nil {
			return fail.Explain(err).Exit
		}
		return fail.ExitOK
	}
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(whole)
	var sorted []string // as another program writes them again: keys in order, and ">" escaped
	for _, line := range lines {
		var members map[string]any
		if err := json.Unmarshal([]byte(line), &members); err != nil {
			t.Fatal(err)
		}
		again, _ := json.Marshal(members)
		sorted = append(sorted, string(again)+"\n")
	}
	for i, good := range [][]string{
		sorted, lines[:3], // The saved head shows that nothing is missing.
		lines, later, empty, slices.Concat(lines, empty, later, latest), {wide}, {"\ufeff", whole, "\n"},
		{strings.ReplaceAll(whole, "\n", "\r\n")}, {strings.TrimSpace(whole)},
	} {
		if verify(good...) != fail.ExitOK {
			t.Errorf("good file %d is refused", i)
		}
	}
	bad := [][]string{
		nil, later[:1], rewritten, shortened, latest, slices.Concat(lines, latest), slices.Concat(lines, lines),
		{lines[1], lines[0], lines[2], lines[3]}, {lines[0], rewritten[1], lines[2], lines[3]},
		{strings.Replace(whole, `"by":"eve"`, `"by":"ada","BY":"eve"`, 1)}, {strings.Replace(whole, "?", `\n`, 1)},
		{whole, strings.Repeat("x", 1<<17)}, {strings.Replace(whole, `"by":"eve"`, `"by":"ada","by":"eve"`, 1)},
	}
	for i := range lines[:3] {
		bad = append(bad, slices.Concat(lines[:i], lines[i+1:]))
	}
	for i := range len(whole) - 1 {
		if strings.TrimSpace(whole[:i]) != strings.TrimSpace(strings.Join(lines[:3], "")) {
			bad = append(bad, []string{whole[:i]})
		}
		bad = append(bad, []string{whole[:i], string(whole[i] ^ 1), whole[i+1:]})
	}
	for _, file := range bad {
		if exit := verify(file...); exit != fail.ExitIntegrity {
			t.Fatalf("exit %d for %q", exit, file)
		}
	}
}

func FuzzAuditExport(f *testing.F) {
	lines, _ := auditExport(AuditHead{}, "ada", "eve")
	f.Add(strings.Join(lines, ""))
	f.Fuzz(func(t *testing.T, file string) {
		if err := new(AuditVerifier).VerifyExport(strings.NewReader(file)); err != nil &&
			fail.Explain(err).Exit != fail.ExitIntegrity {
			t.Error(err)
		}
	})
}
