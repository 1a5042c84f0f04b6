package node

import (
	"crypto/sha256"
	"encoding/binary"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
)

// Setting is one key and value of the configuration.
type Setting struct{ Key, Value string }

// MaxAlike is the number of settings that a report has room for. More need a new version of the report.
const MaxAlike = 8

// settingDigests stand for the settings that all nodes must have alike, in the order of [Options.Alike]. 0 stands for
// one that a node's version does not compare.
type settingDigests [MaxAlike]uint32

// digestsOf hashes the value of each setting. No digest of a setting is 0.
func digestsOf(settings []Setting) (d settingDigests) {
	for i, s := range settings {
		sum := sha256.Sum256([]byte(s.Value))
		d[i] = binary.BigEndian.Uint32(sum[:]) | 1
	}
	return d
}

// settingsComparison compares the settings of this node with those of the others. A difference stops nothing, because a
// setting is changed on one node after the other.
type settingsComparison struct {
	settings  []Setting
	log       *slog.Logger
	own       settingDigests
	differing map[string][]string // keys, by node; watchNodes' own
	count     atomic.Int64        // of the nodes that differ
}

// newSettingsComparison returns a comparison for a node with these settings.
func newSettingsComparison(settings []Setting, log *slog.Logger) *settingsComparison {
	return &settingsComparison{settings: settings, log: log, own: digestsOf(settings), differing: map[string][]string{}}
}

// ownDigests returns the digests of this node's settings. The first setting is the list of members, which no longer
// counts once the cluster has a layout.
func (a *settingsComparison) ownDigests(hasLayout bool) settingDigests {
	own := a.own
	if hasLayout {
		own[0] = 0
	}
	return own
}

// compareSettings compares the settings in the other nodes' reports with this node's. It logs each change, and counts
// the nodes that differ.
func (a *settingsComparison) compareSettings(reports map[string]report, hasLayout bool) {
	own, count := a.ownDigests(hasLayout), int64(0)
	for node, r := range reports {
		var keys []string
		for i, s := range a.settings {
			if r.settings[i] != 0 && own[i] != 0 && r.settings[i] != own[i] {
				keys = append(keys, s.Key)
			}
		}
		switch {
		case slices.Equal(keys, a.differing[node]):
		case keys == nil:
			a.log.Info("peer configuration matches this node again", "node", node)
		default:
			a.log.Warn("peer configuration differs from this node; to see the values, run: sealmq doctor",
				"node", node, "keys", strings.Join(keys, ","))
		}
		a.differing[node] = keys
		if keys != nil {
			count++
		}
	}
	a.count.Store(count)
}
