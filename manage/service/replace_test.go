package service

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/test/harness"
)

// replaceBilling saves the file of billing under another name, and does what "id new --replace" and "id pack" do.
func (s site) replaceBilling(lost string) {
	time.Sleep(time.Minute)
	s.deploy("billing", lost)
	id, err := envelope.NewIdentity("billing")
	s.ok(err)
	dir := s.path("after-" + lost)
	s.ok(files.MkdirAll(dir, 0o700))
	s.ok(client.WriteIdentity(dir+"/"+credentials.Identity, id))
	replacement := pki.Replacement{Key: id.PublicKey(), Millis: time.Now().UnixMilli()}
	s.ok(ca.IssueReplacing(s.ca, dir, "billing", pki.Service, 0, replacement))
	parts, err := Pack(s.operator().Context, dir)
	s.ok(err)
	s.ok(durable.Replace(s.path("billing"), parts.Marshal()))
	s.reclaimBilling()
	time.Sleep(5 * time.Second)
}

func (s site) reclaimBilling(found ...string) []string {
	o := client.FromContext(s.path("billing"))
	o.FormerKeyFiles = found
	c := harness.Connect(s, o)
	defer c.Close()
	names, err := c.ReclaimMailboxes(s.ctx)
	s.ok(err)
	return names
}

func TestLostKeyringsAreKeptWhileMessagesNeedThem(t *testing.T) {
	simulate(t, func(s site) {
		first := s.connect("billing")
		s.create(first, "billing.in")
		s.create(first, "billing.empty")
		first.Close()
		for _, lost := range []string{"first", "second"} {
			shop := s.connect("shop")
			s.send(shop, "billing.in")
			shop.Close()
			s.replaceBilling(lost)
		}
		s.ok(s.world.Hop(s.ctx, 8*24*time.Hour))
		s.ok(s.rekey(s.ctx, "billing", client.FromContext(s.path("billing"))))
		for _, found := range []string{"second", "first"} {
			if got, err := s.connect("billing").Receive(s.ctx, "billing.in"); err != nil || len(got) > 0 {
				s.Fatalf("without the %s file: %v, %v", found, got, err)
			}
			if names := s.reclaimBilling(s.path(found)); len(names) != 1 || names[0] != "billing.in" {
				s.Errorf("the %s file has recovered the keys of %v", found, names)
			}
			s.take(s.connect("billing"), "billing.in")
		}
	})
}
