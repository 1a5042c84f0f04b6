package clustertest

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/metadata"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// tablesWith returns the numbers of the tables in which a node has a text or its hash.
func tablesWith(s *Site, text string) map[byte]bool {
	n, hash, found := s.Node("n1"), storage.Hash16(text), map[byte]bool{}
	time.Sleep(10 * time.Second) // The node writes what it has pending.
	for group := range uint16(Try(admin.New(s.Admin).MailGroups(s.T.Context())).In(s.T) + 1) {
		if group > 0 {
			_, closer, err := n.Mail(group).Messages()
			Check(s.T, cmp.Or(err, closer.Close()))
		}
		Check(s.T, n.Stores.Reader(group).Rows(func(k, row []byte) error {
			if both := slices.Concat(k, row); bytes.Contains(both, []byte(text)) || bytes.Contains(both, hash[:]) {
				found[k[2]] = true
			}
			return nil
		}))
	}
	return found
}

// useEverything makes a service use every feature that leaves a row. Add new features here.
func useEverything(s *Site, name string) *client.Client {
	t, ctx, operator := s.T, s.T.Context(), admin.New(s.Admin)
	Try(First(admin.New(s.Admin).Block(ctx, name))).In(t)
	time.Sleep(2 * time.Second)
	AddGrant(ctx, s.Admin, name, "admin,send", ">").In(t)
	Check(t, operator.SetQuota(ctx, name, 1<<30))
	for _, text := range []string{"0.0.0.0/0", FarAway} {
		s.ChangeAddresses((*admin.Client).AddAddresses, name, text)
	}
	c := s.Connect(name, pki.Service)
	AddGrant(ctx, c, "friend", "send", "own").In(t)
	Try(First(admin.New(c).Block(ctx, "enemy"))).In(t)
	Check(t, operator.PutStatements(ctx, [][]byte{SignedTitle(name, "own")}))
	Check(t, operator.WithdrawTitles(ctx, [][]byte{SignedTitle(name, "former")}))
	Check(t, operator.RevokeKeys(ctx, wire.KeyRevoke{Subject: name, IdentityKeys: [][32]byte{{1}}}))
	Check(t, operator.ForgetCertificates(ctx, name))
	Check(t, operator.PutStatements(ctx, [][]byte{SignedTitle(name, "own")}))
	Try(c.CreateMailbox(ctx, "deleted")).In(t)
	Check(t, c.DeleteMailbox(ctx, "deleted"))

	settings := []client.Setting{
		client.AuditSetting(true), client.KeepSetting(time.Hour), client.DedupWindowSetting(48 * time.Hour),
		client.OpensSetting(client.OpensAll | wire.OpensReceipts),
	}
	Try(c.CreateMailbox(ctx, "own", client.With(settings...))).In(t)
	Check(t, c.ReplaceLabels(ctx, "own", map[string]string{"a": "b"}))
	s.LargeBox(t, "theirs", settings...)
	s.LargeBox(t, "plain")
	for _, box := range []string{"own", "theirs", "plain"} {
		for _, option := range []client.SendOption{
			client.Header("a", "b"), client.Key("k"), client.After(time.Hour), client.OrderKey("o"),
			client.WithPriority(client.PriorityHigh), client.ReceiptTo("own"), client.ReplyTo("own"),
		} {
			Try(c.Send(ctx, box, []byte("body"), option)).In(t)
		}
		LargeBox{T: t, C: c, Name: box}.Send(Sealed(3*SmallPiece), io.EOF).In(t)
	}
	Try(c.Fanout(ctx, []string{"own", "theirs"}, Sealed(2000))).In(t)
	s.Consume("theirs", 6)
	taken := Try(c.Receive(ctx, "own", client.Max(4), client.Lease(time.Hour))).In(t)
	Check(t, cmp.Or(taken[0].Ack(ctx), taken[1].Nack(ctx, client.Final()), taken[2].Nack(ctx, client.Delay(time.Hour))))
	return c
}

func TestMetadataShowMissesNoTable(t *testing.T) { Simulate(t, testMetadataShowMissesNoTable) }

func testMetadataShowMissesNoTable(t *testing.T) {
	const service = "a-service-with-a-long-name"
	s, ctx := NewSite(t, 1, 2, WithSmallPieces), t.Context()
	c, d := useEverything(s, service), s.Desk("a-long-issuer")
	Check(t, d.Note(ctx, &wire.IssuerNote{URL: "https://mq.example.com"}))
	d.Enrol("a-long-person", admin.Operator)
	person := s.ConnectAs(d.CertificateOf("a-long-person")).In(t)
	Try(admin.New(person).AddAccount(ctx, "friend", admin.Viewer)).In(t)
	Try(admin.New(person).EraseMailbox(ctx, "plain")).In(t)

	documented, numbers, seen := DocumentedTables(t), StorageTables(t), map[string]bool{}
	for _, outsideState := range []string{"Secret", "Body", "Relocation", "Format", "KeyedHash", "Missing", "Absent"} {
		delete(numbers, outsideState)
	}
	for name, asker := range map[string]*client.Client{
		service: c, "person/a-long-person": person, "issuer/a-long-issuer": s.Admin, "operator/admin": s.Admin,
	} {
		has := tablesWith(s, name)
		var shown []string
		for _, m := range Try(admin.New(asker).Metadata(ctx, admin.MetadataQuery{Principal: name})).In(t) {
			shown, seen[m.Kind] = append(shown, m.Kind), true
		}
		for table, number := range numbers {
			isShown := func(kind string) bool { return slices.Contains(shown, kind) }
			if has[number] && !slices.ContainsFunc(documented[table], isShown) {
				t.Errorf("the table %s has %s, but metadata show has none of %q: %q", table, name, documented[table],
					shown)
			}
		}
	}
	for _, kind := range metadata.Kinds {
		if !seen[kind.Name] && kind.Name != metadata.Other && kind.Name != metadata.PatternGrants {
			t.Errorf("no principal has the kind %s", kind.Name)
		}
	}
	if all := Try(admin.New(s.Admin).Metadata(ctx, admin.MetadataQuery{Principal: "nobody"})).In(t); len(all) > 0 {
		t.Errorf("an unknown name has %+v", all)
	}
}
