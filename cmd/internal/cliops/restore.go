package cliops

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// SetupOf returns the settings that a restore carries over from a backup, and those that it refuses or cannot carry
// over. setup is nil if the backup does not record its setup.
func SetupOf(setup *backup.Setup) *api.Setup {
	d := &api.Setup{
		Known: setup != nil, Settings: []api.SetupSetting{}, Refused: []string{}, Silent: []string{},
		Recipients: []string{},
	}
	if setup == nil {
		setup = new(backup.Setup)
	}
	d.Silent, d.EveryS, d.Rate = append(d.Silent, setup.Silent...), setup.EveryMillis/1000, setup.RateBytes
	for _, r := range setup.Recipients {
		d.Recipients = append(d.Recipients, backup.FingerprintOf(r).String())
	}
	for _, name := range setup.Unfinished() {
		why, next := doctor.SetUpAgain(name)
		if name == backup.UnfinishedBackups && len(setup.Recipients) == 0 {
			next += doctor.WithRecipients
		}
		d.NotCarried = append(d.NotCarried, api.Unfinished{Name: name, Why: why, Next: next})
	}
	allowed := map[string][]nodeValue{}
	for _, n := range setup.Nodes {
		for _, s := range n.Settings {
			// A backup is input: whoever could write it must not be able to name a program or a path.
			if k, known := nodeconfig.Lookup(s.Key); known && broker.Carries(s.Key, s.Value) &&
				k.Check(s.Value) == nil {
				allowed[s.Key] = append(allowed[s.Key], nodeValue{n.Node, s.Value})
			} else if !slices.Contains(d.Refused, s.Key) {
				d.Refused = append(d.Refused, s.Key)
			}
		}
	}
	for _, k := range nodeconfig.Keys {
		if values := allowed[k.Name]; values != nil {
			s := commonest(k.Name, values)
			s.MoreMemory = k.Name == "limits.memory" && k.Number(s.Value) > k.Number(k.Default)
			d.Settings = append(d.Settings, s)
		}
	}
	return d
}

type nodeValue struct{ node, value string }

// commonest returns the value that most nodes had. Among equally common ones, it is the first.
func commonest(key string, values []nodeValue) api.SetupSetting {
	s, nodes := api.SetupSetting{Key: key, Others: map[string]string{}}, map[string]int{}
	for _, v := range values {
		nodes[v.value]++
	}
	for _, v := range values {
		if nodes[v.value] > nodes[s.Value] {
			s.Value = v.value
		}
	}
	for _, v := range values {
		if v.value != s.Value {
			s.Others[v.node] = v.value
		}
	}
	return s
}

// ApplySetup writes the settings into the configuration of every node of a restored cluster.
func ApplySetup(d *api.Setup, c *local.Cluster) error {
	values := map[string]string{}
	for _, s := range d.Settings {
		k, _ := nodeconfig.Lookup(s.Key)
		values[s.Key] = k.TOML(s.Value)
	}
	return c.Configure(values)
}

// ListRights returns all grants, blocks, address rules and accounts of a cluster.
func ListRights(ctx context.Context, c *client.Client) (api.Rights, error) {
	d := api.Rights{Grants: []api.Grant{}, Blocks: []api.BlockItem{}}
	grants, err := client.Collect(admin.New(c).Grants(ctx, client.GrantFilter{}))
	if err != nil {
		return d, err
	}
	for _, g := range grants {
		d.Grants = append(d.Grants, api.GrantOf("", g))
	}
	blocks, err := client.Collect(admin.New(c).Blocks(ctx))
	if d.Blocks = api.BlocksOf(blocks); err != nil {
		return d, err
	}
	rules, _, err := admin.New(c).AddressRules(ctx)
	if d.Addresses = api.AddressesOf(rules); err != nil && !errors.Is(err, client.CodeUnsupported) {
		return d, err
	}
	accounts, err := client.Collect(admin.New(c).Accounts(ctx, admin.AccountFilter{}))
	for _, a := range accounts {
		d.Accounts = append(d.Accounts, api.AccountOf("", a, time.Now()))
	}
	if errors.Is(err, client.CodeUnsupported) { // The nodes are older, or the upgrade is not finished.
		err = nil
	}
	return d, err
}

// LeftToSetUp returns the settings that a restore could not carry over and that have not been configured since.
func LeftToSetUp(ctx context.Context, c *client.Client, b *client.Backups) ([]api.Unfinished, error) {
	left := []api.Unfinished{}
	if len(b.ToDo) == 0 {
		return left, nil
	}
	s, err := admin.New(c).Status(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range doctor.Unfinished(b, s.Nodes) {
		left = append(left, api.Unfinished{Name: f.Subject, Why: f.Evidence, Next: f.Next})
	}
	return left, nil
}
