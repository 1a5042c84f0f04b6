package restore

import (
	"slices"

	"github.com/sealmq/sealmq/broker"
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
	listeners := listListenerValues(setup)
	for _, name := range setup.Unfinished() {
		if listeners[name] != nil {
			continue
		}
		why, next := doctor.SetUpAgain(name)
		if name == backup.UnfinishedBackups && len(setup.Recipients) == 0 {
			next = doctor.InitWithRecipients("DESTINATION")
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
			s := findCommonestValue(k.Name, values)
			s.MoreMemory = k.Name == "limits.memory" && k.Number(s.Value) > k.Number(k.Default)
			d.Settings = append(d.Settings, s)
		}
		if values := listeners[k.Name]; values != nil {
			d.Listeners = append(d.Listeners, findCommonestValue(k.Name, values))
		}
	}
	return d
}

type nodeValue struct{ node, value string }

// findCommonestValue returns the value that most nodes had. Among equally common ones, it is the first.
func findCommonestValue(key string, values []nodeValue) api.SetupSetting {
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

// applySetup writes the former settings into the configuration of every node of a restored cluster. setup may be nil.
func applySetup(setup *backup.Setup, c *local.Cluster) error {
	if setup == nil {
		return nil
	}
	shared := SetupOf(setup).Settings
	for i, n := range c.Nodes {
		values := chooseListeners(setup, n.Options.Members[i], n.Options.Members)
		if n.Options.Operator.Address == "" { // The operator has declined this listener.
			delete(values, "operator.listen")
		}
		for _, s := range shared {
			values[s.Key] = s.Value
		}
		for key, value := range values {
			k, _ := nodeconfig.Lookup(key)
			values[key] = k.TOML(value)
		}
		alone := local.Cluster{Dir: c.Dir, Nodes: c.Nodes[i : i+1]}
		if err := alone.Configure(values); err != nil {
			return err
		}
	}
	return nil
}
