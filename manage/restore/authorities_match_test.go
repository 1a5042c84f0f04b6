package restore

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
)

// Each letter is an authority, and later letters were made later.
func TestCompareAuthorities(t *testing.T) {
	for _, test := range []struct{ nodes, copied, want string }{
		{"a a a", "a", "good"},
		{"b b b", "a", "lacks"},    // the copy is from before a succession
		{"ab ab ab", "a", "lacks"}, // from before its first step
		{"a a ab", "a", "lacks"},   // which has reached one node
		{"b b b", "ab", "no longer trusted"},
		{"ab ab a", "ab", "good"},
		{"b b ab", "b", "good"}, // the last step has not reached one node
		{"ab ab ab", "b", "good"},
		{"a a a", "ab", "newer"},
		{"a a a", "c", "newer"},
		{"ab ab ab", "ac", "lacks"}, // the copy got another successor
		{"a a a", "", "lacks"},
	} {
		for _, changed := range ca.Kinds {
			setup, copied := new(backup.Setup), []pki.Life{{Kind: string(changed), FromMillis: 'z'}} // no authority
			for _, kind := range ca.Kinds {
				nodes, letters := test.nodes, test.copied
				if kind != changed {
					nodes, letters = "a", "a"
				}
				for node := range strings.FieldsSeq(nodes) {
					var n backup.NodeSetup
					for _, c := range []byte(node) {
						n.Authorities = append(n.Authorities,
							backup.Authority{Kind: string(kind), Key: [8]byte{c}, FromMillis: int64(c)})
					}
					setup.Nodes = append(setup.Nodes, n)
				}
				for _, c := range []byte(letters) {
					copied = append(copied,
						pki.Life{Kind: string(kind), Authority: true, Signer: [8]byte{c}, FromMillis: int64(c)})
				}
			}
			m := CompareAuthorities(setup, copied)
			right := m == AuthorityMatch{Newer: test.want == "newer"}
			if test.want != "good" && test.want != "newer" {
				right = strings.Contains(m.Outdated, test.want) && strings.Contains(m.Outdated, string(changed))
			}
			if !right {
				t.Errorf("%s, %+v: %+v", changed, test, m)
			}
		}
	}
}
