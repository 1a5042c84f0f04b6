package nodeconfig

import (
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// A Key describes one setting of a node. The configuration file, the environment variables, the flags of `server`,
// `config check` and `config show` are all derived from [Keys].
type Key struct {
	Name    string // section.key as in the file; no section for the first five
	Kind    Kind
	Default string // default, as it would be written in the file
	Help    string
}

// Kind is the type of a setting's value.
type Kind int

// The kinds of settings.
const (
	KindText Kind = iota
	KindPath
	KindSecret   // the source of a root key, never the secret itself
	KindAddress  // host:port
	KindOptional // host:port or empty
	KindSize     // 32MiB
	KindDuration // 2s
	KindCount    // an integer in the file
	KindSwitch   // a boolean in the file
	KindShare    // 10% or a size
	KindPercent  // 25% or auto
	KindMembers  // an array of tables in the file; n1=PEER/CLIENT,... elsewhere
	KindRanges   // an array of IP address ranges in the file; separated by commas elsewhere
	KindLevel
	KindFormat
	KindPatterns // an array of mailbox patterns in the file; separated by commas elsewhere
)

// Keys lists all settings of a node.
var Keys = []Key{
	{"node", KindText, "", "name of this node, one of cluster.members"},
	{"zone", KindText, "", "failure domain of this node, such as its rack or availability zone"},
	{"data", KindPath, "data", "data directory, created by sealmq init"},
	{"root_key", KindSecret, "", "key for encryption at rest: file:PATH, cred:NAME, passphrase:file:PATH or exec:PATH"},
	{"old_root_key", KindSecret, "", "previous root key, needed until sealmq key rotate --root has run"},

	{"client.listen", KindAddress, "127.0.0.1:7420", "address to listen on for clients"},
	{"client.advertise", KindOptional, "", "address that clients connect to, if it differs from client.listen"},
	{"client.allow", KindRanges, "", "IP address ranges that clients may connect from; all if not set"},
	{"client.proxies", KindRanges, "", "IP address ranges of load balancers that send a PROXY header"},
	{"client.post_quantum", KindSwitch, "false",
		"require a post-quantum (ML-KEM) key exchange from clients; set by sealmq init"},
	{"client.cert", KindPath, "tls/client.crt", "TLS certificate presented to clients"},
	{"client.key", KindPath, "tls/client.key", "private key of client.cert"},
	{"client.ca", KindPath, "tls/client-ca.crt", "CA that issues client certificates"},

	{"peer.listen", KindAddress, "127.0.0.1:7421", "address to listen on for the other nodes"},
	{"peer.advertise", KindOptional, "", "has no effect: other nodes connect to the address in cluster.members"},
	{"peer.allow", KindRanges, "", "IP address ranges that the other nodes may connect from; all if not set"},
	{"peer.proxies", KindRanges, "", "IP address ranges of load balancers that send a PROXY header"},
	{"peer.cert", KindPath, "tls/peer.crt", "TLS certificate presented to the other nodes"},
	{"peer.key", KindPath, "tls/peer.key", "private key of peer.cert"},
	{"peer.ca", KindPath, "tls/peer-ca.crt", "CA that issues node certificates"},

	{"operator.listen", KindOptional, "", "address for /livez, /readyz, /metrics and /bodies; disabled if empty"},
	{"operator.allow", KindRanges, "", "IP address ranges that scrapers and probes may connect from; all if not set"},
	{"operator.proxies", KindRanges, "", "IP address ranges of load balancers that send a PROXY header"},
	{"operator.post_quantum", KindSwitch, "false", "require a post-quantum (ML-KEM) key exchange from scrapers"},
	{"operator.cert", KindPath, "tls/operator.crt", "TLS certificate presented to operators"},
	{"operator.key", KindPath, "tls/operator.key", "private key of operator.cert"},
	{"operator.ca", KindPath, "tls/operator-ca.crt", "CA that issues operator certificates"},

	{"cluster.id", KindText, "", "cluster ID, 32 hexadecimal digits; set by sealmq init"},
	{"cluster.incarnation", KindText, "1",
		"distinguishes a restored cluster from the original; set by sealmq backup restore"},
	{"cluster.members", KindMembers, "", "name, peer address and client address of this node and the others"},
	{"cluster.groups", KindCount, "4", "number of mail groups; set by sealmq init or backup restore; do not edit"},

	{"journal.segment", KindSize, "32MiB", "size of one journal (write-ahead log) file"},
	{"journal.grace", KindDuration, "10m",
		"how long a node can be down and still catch up from the other nodes' journals"},
	{"journal.max", KindShare, "10%", "disk space for the journal: a percentage of the disk, or a size"},

	{"raft.timeout", KindDuration, "2s",
		"election timeout: how long a leader can be unresponsive before it is replaced"},

	{"limits.body", KindSize, "1MiB", "maximum size of a message body"},
	{"limits.connections", KindCount, "1000", "maximum number of client connections"},
	{"limits.memory", KindSize, "256MiB", "memory for caches and messages in flight"},
	{"limits.mailboxes", KindCount, "4000000", "maximum number of mailboxes in the cluster"},
	{"limits.share", KindPercent, "auto",
		"quota of one service, as a percentage of the limits; auto: 25% plus unused capacity"},

	{"metrics.mailboxes", KindPatterns, "", "patterns of the mailboxes that get metrics by name; none if not set"},
	{"metrics.max_mailboxes", KindCount, strconv.Itoa(broker.DefaultMetricsMailboxes),
		"maximum number of mailboxes with metrics by name"},

	{"log.level", KindLevel, "info", "minimum log level: debug, info, warn or error"},
	{"log.format", KindFormat, "auto", "text, json, or auto (text on a terminal, otherwise json)"},
	{"log.names", KindSwitch, "false", "allow names of mailboxes and principals in the log"},
}

// ranges has the least and the greatest values of keys, as they would be written in the file. A node checks the same
// limits, but stops at the first wrong value. With this table, all wrong values are found at once.
var ranges = map[string]struct{ least, most string }{
	"cluster.groups":  {"1", strconv.Itoa(broker.MaxGroups)},
	"journal.segment": {"64KiB", "1GiB"},
	"journal.grace":   {"1s", ""},
	"raft.timeout":    {"20ms", ""},
	"limits.body":     {"1B", "1MiB"},
	"limits.memory":   {"32MiB", ""},

	"metrics.max_mailboxes": {"1", strconv.Itoa(broker.MaxMetricsMailboxes)},
}

// refused has settings of other brokers that people look for, each with the reason why it does not exist.
var refused = map[string]string{
	"journal.fsync":   "every acknowledged message is fsynced by a majority; that cannot be switched off",
	"journal.sync":    "every acknowledged message is fsynced by a majority; that cannot be switched off",
	"client.tls":      "every listener uses TLS 1.3; that cannot be switched off",
	"peer.tls":        "every listener uses TLS 1.3; that cannot be switched off",
	"operator.tls":    "every listener uses TLS 1.3; that cannot be switched off",
	"client.insecure": "every listener uses TLS 1.3; that cannot be switched off",
	"peer.insecure":   "every listener uses TLS 1.3; that cannot be switched off",
	"client.password": "clients authenticate with certificates",
}

// restartTakes is how long a machine may take to restart.
const restartTakes = 2 * time.Minute

// Lookup returns the key with a name such as "client.listen", and whether it exists.
func Lookup(name string) (Key, bool) {
	i := slices.IndexFunc(Keys, func(k Key) bool { return k.Name == name })
	if i < 0 {
		return Key{}, false
	}
	return Keys[i], true
}

// isOptional reports whether a key without a default may be left out.
func (k Key) isOptional() bool {
	return k.Kind == KindOptional || k.Kind == KindRanges || k.Kind == KindPatterns ||
		k.Name == "old_root_key" || k.Name == "zone"
}

func splitPatterns(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

// variableName returns the key's name in the environment.
func (k Key) variableName() string {
	return "SEALMQ_" + strings.ToUpper(strings.NewReplacer(".", "_").Replace(k.Name))
}

// Flag returns the key's name on the command line of `server`.
func (k Key) Flag() string {
	return strings.NewReplacer(".", "-", "_", "-").Replace(k.Name)
}

// Check reports what is wrong with text as a value of k. Its error never contains a secret.
func (k Key) Check(text string) error {
	var err error
	switch k.Kind {
	case KindSecret:
		if text != "" || !k.isOptional() {
			_, err = rootKeyPath(text)
		}
	case KindAddress:
		err = checkAddress(text)
	case KindOptional:
		if text != "" {
			err = checkAddress(text)
		}
	case KindPath:
		if text == "" {
			return fmt.Errorf("must not be empty")
		}
	case KindSize:
		_, err = parse.Size(text)
	case KindDuration:
		_, err = parse.Duration(text)
	case KindCount:
		_, err = parse.Count(text)
	case KindSwitch:
		_, err = parseSwitch(text)
	case KindShare:
		err = checkShare(text)
	case KindPercent:
		_, err = parsePercent(text)
	case KindMembers:
		_, err = parseMembers(text)
	case KindRanges:
		_, err = ingress.ParseRanges(text)
	case KindPatterns:
		err = broker.CheckMetricsPatterns(splitPatterns(text))
	case KindLevel:
		err = parse.OneOf(strings.ToLower(text), "debug", "info", "warn", "error")
	case KindFormat:
		err = parse.OneOf(text, "auto", "text", "json")
	}
	if err != nil {
		return err
	}
	return k.checkRange(text)
}

// checkRange refuses a value outside the key's range.
func (k Key) checkRange(text string) error {
	r, bounded := ranges[k.Name]
	if !bounded {
		return nil
	}
	switch n := k.Number(text); {
	case n >= k.Number(r.least) && (r.most == "" || n <= k.Number(r.most)):
		return nil
	case r.most == "":
		return fmt.Errorf("must be at least %s, not %s", r.least, text)
	}
	return fmt.Errorf("must be from %s to %s, not %s", r.least, r.most, text)
}

// Number returns a value of a key that has a range, as a number that can be compared.
func (k Key) Number(text string) int64 {
	switch k.Kind {
	case KindSize:
		n, _ := parse.Size(text)
		return n
	case KindDuration:
		d, _ := parse.Duration(text)
		return int64(d)
	}
	n, _ := parse.Count(text)
	return int64(n)
}

// checkAddress returns an error unless text is HOST:PORT, with a port from 1 to 65535.
func checkAddress(text string) error {
	_, port, err := net.SplitHostPort(text)
	if err != nil {
		return fmt.Errorf("%q is not HOST:PORT", text)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("%q has no port between 1 and 65535", text)
	}
	return nil
}

// parseSwitch reads "true" or "false".
func parseSwitch(text string) (bool, error) {
	switch text {
	case "true":
		return true, nil
	case "false":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither true nor false", text)
}

// parsePercent reads a percentage such as 25%, and returns 0 for auto.
func parsePercent(text string) (int, error) {
	if text == "auto" {
		return 0, nil
	}
	digits, percent := strings.CutSuffix(text, "%")
	n, err := parse.Count(digits)
	if !percent || err != nil || n > 100 {
		return 0, fmt.Errorf("%q is neither auto nor a percentage from 1%% to 100%%", text)
	}
	return n, nil
}

// checkShare returns an error unless text is a size, or a percentage from 1% to 100%.
func checkShare(text string) error {
	digits, percent := strings.CutSuffix(text, "%")
	if !percent {
		_, err := parse.Size(text)
		return err
	}
	if n, err := strconv.ParseUint(digits, 10, 8); err != nil || n == 0 || n > 100 {
		return fmt.Errorf("%q is neither a percentage from 1%% to 100%% nor a size", text)
	}
	return nil
}

// settingVariables returns the environment variables that are settings. A misspelt one is an error. Otherwise the
// default would be used in its place, and nobody would notice.
func settingVariables(environment []string) (variables map[string]string, unknown fail.ConfigErrors) {
	variables = map[string]string{}
	for _, v := range environment {
		name, text, _ := strings.Cut(v, "=")
		if !strings.HasPrefix(name, "SEALMQ_") {
			continue
		}
		if slices.ContainsFunc(Keys, func(k Key) bool { return k.variableName() == name }) {
			variables[name] = text
		} else if reason := explainMisspeltVariable(name); reason != "" {
			unknown = append(unknown, fail.ConfigProblem{File: "environment", Key: name, Reason: reason})
		}
	}
	return variables, unknown
}

// serviceVariables matches the variables that Kubernetes puts into every container for a service named sealmq-client or
// the like.
var serviceVariables = regexp.MustCompile(`_SERVICE_HOST$|_SERVICE_PORT(_|$)|_PORT(_[0-9]+_(TCP|UDP|SCTP)(_|$)|$)`)

// explainMisspeltVariable says what is wrong with a variable that is not a setting but looks like one: it begins with a
// section, or is nearly the name of a setting. For all others it returns "".
func explainMisspeltVariable(name string) string {
	if serviceVariables.MatchString(name) {
		return ""
	}
	looks := false
	for _, k := range Keys {
		section, _, inSection := strings.Cut(k.Name, ".")
		near := 1 // for the few short names; with 2, half of all words would be near
		if inSection {
			near = 2
			looks = looks || strings.HasPrefix(name, "SEALMQ_"+strings.ToUpper(section)+"_")
		}
		if fail.Distance(k.variableName(), name) <= near {
			return "there is no such setting; did you mean " + k.variableName() + "?"
		}
	}
	if !looks {
		return ""
	}
	return "there is no such setting; unset it. `sealmq help configuration` lists all settings"
}

// TOML returns a valid value of k as the configuration file spells it.
func (k Key) TOML(text string) string {
	switch k.Kind {
	case KindCount:
		return strconv.FormatInt(k.Number(text), 10)
	case KindSwitch:
		return text
	case KindRanges, KindPatterns:
		var items []string
		for _, item := range splitPatterns(text) {
			items = append(items, strconv.Quote(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	}
	return strconv.Quote(text)
}

// LogLevel converts a validated value of log.level.
func LogLevel(text string) slog.Level {
	var l slog.Level
	l.UnmarshalText([]byte(text))
	return l
}
