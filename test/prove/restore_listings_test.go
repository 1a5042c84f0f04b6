package prove

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/harness"
)

// excuses maps the name of a difference that the restore prints to the fields that it may change.
type excuses map[string]string

var renumbered = excuses{"numbers": "seq next cursor"}

// listings are the commands whose output a restore must not change.
var listings = map[string]excuses{
	"account ls":                         nil,
	"account show pat":                   nil,
	"address ls":                         nil,
	"audit ls --access":                  nil,
	"audit ls --act grant_add,quota_set": {"audit_log": "head"},
	"authority ls":                       nil,
	"backup status":                      {"backups": "drill head newest restored signer troubles verified"},
	"block ls":                           nil,
	"config show $TREE/nodes/n1/config.toml": {
		"nodes": "line origin cluster.incarnation cluster.members", "host_settings": "raft.timeout",
	},
	"erasure show ann.erased":        {"backups": "in_backups_until outstanding restored state", "nodes": "nodes"},
	"grant ls":                       nil,
	"mailbox ls":                     nil,
	"mailbox show ann.late":          nil,
	"mailbox show ann.strict":        nil,
	"metadata show sam":              nil,
	"node ls":                        {"nodes": "leader leads voters bytes"},
	"org ls":                         {"statements": "jane"},
	"org ls --history":               {"statements": "jane"},
	"org show":                       nil,
	"org status":                     nil,
	"quota ls":                       nil,
	"upgrade status":                 nil,
	"--as ann mailbox show ann.box":  nil,
	"--as ann mailbox label ann.box": nil,
	"--as ann dead ls ann.strict":    renumbered,
	"--as ann peek ann.box":          renumbered,
	"--as ann peek ann.plain":        renumbered,
	"--as ann replay ann.box":        renumbered,
	"--as ann scheduled ls ann.box":  renumbered,
	"--as ann upload ls ann.box":     nil,
	"--as sam peek sam.proofs":       renumbered,
	"--as sub peek news.sub":         renumbered,
}

// uncompared are the other commands that list something.
var uncompared = strings.Split("id ls,id show,trust ls,trust org ls,trust show,"+ // They read a service's own files.
	"backup ls,backup show,key status,"+ // The signer and the nodes' keys are new.
	"connection ls,"+ // Connections are not stored.
	"outbox status,"+ // It reads a service's database.
	"dead show,status,service ls,service show", ",") // Other listings have what they show of the stored state.

// momentary are the fields that depend on the moment or the directory, with or without a restore.
const momentary = "file signed_at disk_bytes silent_seconds troubles"

func TestEveryListingIsComparedAfterARestore(t *testing.T) {
	commands := string(read("../../cmd/sealmq/testdata/commands.golden"))
	compared := strings.Join(slices.Collect(maps.Keys(listings)), "\n")
	all := regexp.MustCompile(`(?m)^sealmq ((?:[a-z]+ )*(?:ls|show|status))\b`).FindAllStringSubmatch(commands, -1)
	if len(all) == 0 {
		t.Fatal("found no commands")
	}
	for _, m := range all {
		if !strings.Contains(compared, m[1]) && !slices.Contains(uncompared, m[1]) {
			t.Errorf("add %q to the listings that a restore must not change", m[1])
		}
	}
}

// listEverything returns the values of all listings by their paths. Services use the given context.
func (c *cluster) listEverything(services string) map[string]map[string]any {
	harness.Eventually(c.t, "the groups to settle", func() bool {
		return c.command("node ls")[0].(map[string]any)["settled"] == true
	})
	all := map[string]map[string]any{}
	// The services come last, because their reading adds access records.
	for _, line := range slices.Backward(slices.Sorted(maps.Keys(listings))) {
		all[line] = map[string]any{}
		if strings.HasPrefix(line, "--as") {
			flatten(all[line], "", c.script(line+" --context "+services))
		} else {
			flatten(all[line], "", c.script(line))
		}
	}
	return all
}

func flatten(into map[string]any, path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for name, v := range value {
			flatten(into, path+"."+name, v)
		}
	case []any:
		seen := map[any]int{}
		for _, v := range value {
			item, _ := v.(map[string]any)
			label := cmp.Or(item["name"], item["key"], "item")
			flatten(into, fmt.Sprint(path, ".", label, ".", seen[label]), v)
			seen[label]++
		}
	default:
		into[path] = value
	}
}

// compareListings reports each field that has changed, unless one of the printed differences excuses that.
func compareListings(t *testing.T, before, after map[string]map[string]any, printed []string) {
	for line, excused := range listings {
		free := strings.Fields(momentary)
		for _, difference := range printed {
			free = append(free, strings.Fields(excused[difference])...)
		}
		paths := maps.Clone(before[line])
		maps.Copy(paths, after[line])
		for _, path := range slices.Sorted(maps.Keys(paths)) {
			isFree := slices.ContainsFunc(free, func(name string) bool {
				return strings.Contains(path+".", "."+name+".")
			})
			if was, is := before[line][path], after[line][path]; was != is && !isFree {
				t.Errorf("%s: %s was %v, and is %v", line, path, was, is)
			}
		}
		shown("fields compared after a restore", len(paths))
	}
}
