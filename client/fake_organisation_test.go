package client

import (
	"crypto/ed25519"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// carelessOrganisation is the organisation of a fake cluster's clients, unless a test brings a signer. It has signed
// every identity of the test at the same early time, with a title for everything. So it is the worst case for a client:
// a node can show a valid statement for any key, and only the pins tell the keys of a name apart.
type carelessOrganisation struct {
	org.Membership
	key  ed25519.PrivateKey
	keys map[string][][32]byte // by name; the cluster's mutex guards it
}

func newCarelessOrganisation() *carelessOrganisation {
	public, key, _ := ed25519.GenerateKey(nil)
	m := org.Membership{Signer: org.Signer{Key: [32]byte(public)}, Enforced: time.Unix(1e8, 0)}
	return &carelessOrganisation{m, key, map[string][][32]byte{}}
}

// enrol makes the careless organisation sign an identity.
func (f *fakeCluster) enrol(id *envelope.Identity) {
	if id != nil {
		f.change(func() { f.home.keys[id.Name()] = append(f.home.keys[id.Name()], id.PublicKey()) })
	}
}

// answerLookup returns fresh statements, so that none expires in a test that runs for years. A client is told that its
// own keys were signed just now, because it would otherwise date its rekeys back.
func (o *carelessOrganisation) answerLookup(asker string, m *wire.StatementList) (answer [][]byte) {
	var all []org.Statement
	for _, key := range o.keys[m.Name] {
		all = append(all, org.Statement{Kind: org.Name, Key: key})
	}
	if m.Mailbox != "" && all != nil {
		all = append(all, org.Statement{Kind: org.Title, Resource: ">"})
	}
	for _, s := range all {
		s.Subject, s.Signer, s.Since = m.Name, o.Signer, o.Enforced
		s.Issued, s.Until = time.Now(), time.Now().Add(org.UsualLifetime)
		if asker == m.Name {
			s.Since = s.Issued
		}
		if s.Sign(o.key) == nil {
			answer = append(answer, s.Marshal())
		}
	}
	return answer
}
