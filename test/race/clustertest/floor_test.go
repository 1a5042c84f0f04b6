package clustertest

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/release"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

// provisionPatient returns three nodes that have never run. n3 reports the given feature level, unless that is 0.
func provisionPatient(t *testing.T, level uint8) *Patient {
	c := Try(Provision(TempDir(t), 3, 2, func(o *broker.Options) {
		WithOperatorListener(o)
		if o.Node == "n3" {
			o.Testing.Level = level
		}
	})).In(t)
	t.Cleanup(func() { c.Kill() })
	return &Patient{Site: &Site{T: t, IDs: TempDir(t), Cluster: c}}
}

// upgradeNode restarts a node with this version's feature level.
func upgradeNode(t *testing.T, c *Cluster, name string) {
	Check(t, c.Stop(name))
	o := c.Nodes[name]
	o.Testing.Level = 0
	c.Nodes[name] = o
	Check(t, c.Launch(name))
}

func TestNoMailIsServedWhileAnOutdatedNodeAnswers(t *testing.T) {
	for name, endOutage := range map[string]func(*testing.T, *Cluster){
		"upgraded": func(t *testing.T, c *Cluster) { upgradeNode(t, c, "n3") },
		"stopped":  func(t *testing.T, c *Cluster) { Check(t, c.Stop("n3")) },
	} {
		SimulateSubtest(t, name, func(t *testing.T) {
			p := provisionPatient(t, release.FloorLevel-1)
			Check(t, p.Launch("n1", "n2", "n3"))
			time.Sleep(time.Minute)
			p.Admin = p.Connect("admin", pki.Human)

			s := p.Finds("nodes_outdated .*because of n3")
			if s.Health != admin.HealthOutdated || !slices.Equal(s.NodesToUpgrade(), []string{"n3"}) {
				t.Errorf("the health is %s, and %v are to be upgraded", s.Health, s.NodesToUpgrade())
			}
			if !strings.Contains(p.Logs.String(), "at=n1 nodes=n3") {
				t.Error("the log of n1 does not name n3")
			}
			p.Probes("n1", "/readyz", http.StatusServiceUnavailable, "must be upgraded")
			create := &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: "box", ID: [16]byte{1}}}}
			leader := s.Groups[p.GroupOf("box")].Leader
			Refused(t, p.Dial(t, leader, "operator/admin").Call(create), wire.CodeUnavailable)

			// A request that has begun during the outage needs only to wait.
			granted := make(chan error)
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, _, err := admin.New(p.Admin).Block(ctx, "eve")
				granted <- err
			}()
			time.Sleep(5 * time.Second)
			endOutage(t, p.Cluster)
			Check(t, <-granted)
			p.Probes("n1", "/readyz", http.StatusOK, "ok")
			p.Owned(t, "ada", "box")
		})
	}
}

func TestNewClusterHasTodaysDefaultsWithAMajority(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		p := provisionPatient(t, 0)
		Check(t, p.Start("n1", "n2"))
		p.Grant(t, "ada", wire.ActionManage, ">")
		owner := p.Connect("ada", pki.Service)
		box := Try(owner.CreateMailbox(t.Context(), "box")).In(t)
		for _, want := range []client.Setting{client.KeysSetting(true), client.KeysLastYearSetting()} {
			if !slices.Contains(box.Settings, want) {
				t.Errorf("%v is not among %v", want, box.Settings)
			}
		}
		Check(t, p.Start("n3"))
		p.Admin = p.Connect("admin", pki.Human)
		Check(t, harness.Grant(t.Context(), p.Admin, p.Dir, "ada", "manage", ">"))
		if s := p.Finds(NothingFound); s.Health != admin.HealthOK || !s.Upgraded() {
			t.Errorf("with the third node, the status is %+v", s)
		}
	})
}
