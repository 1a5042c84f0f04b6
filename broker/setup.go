package broker

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup"
)

// Backups carry the values that a node runs with, whether they come from its file, its environment, a flag or a
// default. The configuration that a restore writes therefore does not depend on the defaults of any version.

// backedUpSettings is the allow-list: the settings whose values backups carry. None is a path, a program, an address or
// a secret.
var backedUpSettings = []struct {
	key   string
	value func(*Options) string
}{
	{"client.post_quantum", func(o *Options) string { return strconv.FormatBool(!o.ClassicalClients) }},
	{"operator.post_quantum", func(o *Options) string { return strconv.FormatBool(o.HybridOperators) }},
	{"journal.segment", func(o *Options) string { return sizeText(o.JournalSegmentBytes) }},
	{"journal.grace", func(o *Options) string { return durationText(o.JournalGrace) }},
	{"journal.max", (*Options).journalText},
	{"raft.timeout", func(o *Options) string { return durationText(o.RaftTimeout) }},
	{"limits.body", func(o *Options) string { return sizeText(int64(o.BodyBytes)) }},
	{"limits.connections", func(o *Options) string { return strconv.Itoa(o.Connections) }},
	{"limits.memory", func(o *Options) string { return sizeText(o.MemoryBytes) }},
	{"limits.mailboxes", func(o *Options) string { return strconv.Itoa(o.Mailboxes) }},
	{"limits.share", (*Options).shareText},
	{"log.level", (*Options).logLevelText},
	{"log.format", func(o *Options) string { return cmp.Or(o.LogFormat, "auto") }},
	{"log.names", func(o *Options) string { return strconv.FormatBool(o.LogNames) }},
}

// Carries reports whether a restore may copy the value of a setting from a backup. It excludes values that may suit
// only the original hosts: an absolute journal size, and a Raft timeout that is too short for nodes on separate hosts.
func Carries(key, value string) bool {
	switch key {
	case "journal.max":
		return strings.HasSuffix(value, "%")
	case "raft.timeout":
		timeout, err := time.ParseDuration(value)
		return err == nil && timeout >= defaultRaftTimeout
	}
	for _, c := range backedUpSettings {
		if c.key == key {
			return true
		}
	}
	return false
}

// initTimeouts are the short Raft timeouts that init chooses for nodes on one machine. A restore chooses in the same
// way, so nobody has to set them again.
var initTimeouts = []time.Duration{500 * time.Millisecond, time.Second}

// Setup returns the settings that backups include, and the names of the settings that an operator must set again after
// a restore. root is the ID of the root key that decrypts the node's data.
func (o *Options) Setup(root string) (s backup.NodeSetup) {
	omit := func(key string, set bool) {
		if set {
			s.Omitted = append(s.Omitted, key)
		}
	}
	omit("zone", o.Zone != "")
	omit("root_key", root+":" == atrest.FromPassphrase || root+":" == atrest.FromProgram)
	omit("client.advertise", o.Client.Advertise != "")
	omit("peer.advertise", o.Peer.Advertise != "")
	keep := func(key, value string) {
		omit(key, true) // Until every restored node has the setting again, doctor warns.
		s.Listeners = append(s.Listeners, backup.Setting{Key: key, Value: value})
	}
	if o.Operator.Address != "" {
		keep("operator.listen", o.Operator.Address)
	} else {
		omit("operator.listen", o.OperatorListener != nil)
	}
	if len(o.MetricsMailboxes) > 0 {
		keep("metrics.mailboxes", strings.Join(o.MetricsMailboxes, ","))
	}
	if o.MaxMetricsMailboxes != 0 && o.MaxMetricsMailboxes != DefaultMetricsMailboxes {
		keep("metrics.max_mailboxes", strconv.Itoa(o.MaxMetricsMailboxes))
	}
	for _, list := range o.addressLists() {
		keep(list.Key, list.Value)
	}
	for _, c := range backedUpSettings {
		if value := c.value(o); Carries(c.key, value) {
			s.Settings = append(s.Settings, backup.Setting{Key: c.key, Value: value})
		} else {
			omit(c.key, c.key != "raft.timeout" || !slices.Contains(initTimeouts, o.RaftTimeout))
		}
	}
	return s
}

// backupSetup returns the part of this node's configuration that backups include, with the CAs that the node trusts
// now.
func (b *Broker) backupSetup(root string) backup.NodeSetup {
	s := b.o.Setup(root)
	for _, id := range b.identities.all() {
		for _, life := range id.Lives() {
			a := backup.Authority{Kind: life.Kind, Key: life.Signer, FromMillis: life.FromMillis}
			if life.Authority && !slices.Contains(s.Authorities, a) {
				s.Authorities = append(s.Authorities, a)
			}
		}
	}
	return s
}

// journalText returns the value of journal.max as it is written in the configuration: a size or a percentage.
func (o *Options) journalText() string {
	if o.JournalBytes != 0 {
		return sizeText(o.JournalBytes)
	}
	return strconv.Itoa(o.JournalPercent) + "%"
}

// shareText returns the value of limits.share as it is written in the configuration: "auto" or a percentage.
func (o *Options) shareText() string {
	if o.SharePercent == 0 {
		return "auto"
	}
	return strconv.Itoa(o.SharePercent) + "%"
}

// logLevelText returns the value of log.level. It asks the logger, because the level may have changed since the node
// started.
func (o *Options) logLevelText() string {
	for _, level := range []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn} {
		if o.Logger.Enabled(context.Background(), level) {
			return strings.ToLower(level.String())
		}
	}
	return "error"
}

// sizeText returns a size in the largest unit that divides it.
func sizeText(n int64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for ; len(units) > 1 && n >= 1024 && n%1024 == 0; n /= 1024 {
		units = units[1:]
	}
	return strconv.FormatInt(n, 10) + units[0]
}

// durationText formats a duration for the configuration, with "10m" in place of "10m0s". The result is ASCII, because
// no setting is shorter than a millisecond.
func durationText(d time.Duration) string {
	if d%time.Minute == 0 {
		return strconv.FormatInt(int64(d/time.Minute), 10) + "m"
	}
	return d.String()
}
