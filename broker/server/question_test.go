package server

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question/questiontest"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func TestQuestionsSurviveEncoding(t *testing.T) {
	id, some, target := [16]byte{1}, []byte("some"), storage.ReceiptTarget{Group: 1, Number: 2, ID: [16]byte{3}}
	examples := []peerrpc.Call{
		&pageQuestion{
			"a", -1, &wire.MailboxList{Prefix: "p", Limit: 1}, some, issuance{
				issuer: "i", issuerMillis: 2, account: [8]byte{3},
			},
			&wire.MailboxListReply{Next: "n"},
		},
		&sendersQuestion{[][16]byte{{1}, {2}}, [][16]byte{{2}}, 3},
		&ownersQuestion{after: id, current: true, owners: []owner{{"a", 1}}, more: true},
		&mailboxQuestion{"n", id, true, &storage.Mailbox{
			Number: 1, ID: id, Name: "n", Owner: "o", KeyVersion: 2, Settings: []storage.Setting{{Number: 3, Value: 4}},
		}},
		&resolveQuestion{target, true, &wire.Done{}},
	}
	questiontest.CheckEncodings(t, newFakeNode(t).server().questions, examples, new(pageQuestion))
}

func TestMailboxAnswerHasTheExpiryOfKeys(t *testing.T) {
	sent, got := mailboxQuestion{found: &storage.Mailbox{KeysUntil: 300}}, mailboxQuestion{}
	err := peerrpc.Decode(peerrpc.Encode(nil, sent.ReplyFields), got.ReplyFields)
	if err != nil || got.found.KeysUntil != 300 {
		t.Errorf("decoded %+v: %v", got.found, err)
	}
}

// Groups return pages of any length. Following the cursor must still give every name once, in order.
func TestMergedPagesSkipNothing(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var want, got []string
		groups := make([][]string, 1+random.IntN(4))
		for n := range random.IntN(40) {
			g := min(random.IntN(len(groups)), random.IntN(len(groups)))
			want, groups[g] = append(want, fmt.Sprintf("%02d", n)), append(groups[g], fmt.Sprintf("%02d", n))
		}
		for after, limit := "", 1+random.Uint32N(8); ; {
			var all pageMerger[string]
			for _, names := range groups {
				rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name <= after })
				if n := 1 + random.IntN(5); n < len(rest) {
					all.add(rest[:n], rest[n-1])
				} else {
					all.add(rest, "")
				}
			}
			size := func(*string) int { return pageRoom / 6 }
			items, next := all.mergedPage(limit, func(name *string) string { return *name }, size)
			if got = append(got, items...); len(items) > min(int(limit), 6) {
				t.Fatalf("a page has %d items", len(items))
			}
			if after = next; next == "" {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("the pages of %v give %v", groups, got)
		}
	}
}
