package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/schema"
)

const (
	consumes = `consum|remov|delet`
	deletes  = `delet|remov|destroy|discard|eras`
	replaces = `replac|in place of`
	owns     = `\bown(s|er|ership)?\b`
)

// dangers lists the commands that consume, delete or replace something, or change an owner. Advice must use one of the
// words before it names the command. A flag or an argument in a key limits the rule to commands that have it.
var dangers = map[string]string{
	"recv": consumes, "receipt recv": consumes, "work": consumes, "ack": consumes,

	"mailbox rm": deletes, "mailbox erase": deletes, "mailbox purge": deletes, "mailbox discard": deletes,
	"delete":       deletes,
	"dead discard": deletes, "upload discard": deletes, "scheduled cancel": deletes, "metadata erase": deletes,
	"backup prune": deletes, "mailbox label --clear": deletes, "clock confirm": deletes,
	"account rm": deletes, "account reset": deletes + "|" + replaces, "grant rm": deletes, "quota rm": deletes,
	"address rm": deletes, "trust rm": deletes, "trust org rm": deletes, "service rm": deletes, "node rm": deletes,
	"service apply --prune": deletes, "outbox drop": deletes,

	"outbox accept": `accept the loss|is intended`, "outbox retry --accept-owner": `may read`,

	"org withdraw": deletes + `|\bend\b`, "block": `\bend\b|shut out`, "renew --retire": `\b(end|stop|expire)\b`,
	"authority finish": `stop trusting`,
	"upgrade finish":   `roll(ed)? ?back`, "recover": `\blose\b`,

	"reseed": replaces, "id new --replace": replaces, "id rekey": replaces, "org init --replace": replaces,
	"org sign": replaces, "trust accept": replaces, "trust add": replaces, "renew --new-keys": replaces,
	"service update --new-key": replaces, "service update --stolen": replaces, "backup kit --yes": replaces,
	"backup finish --yes": replaces,

	"mailbox reclaim": `take(s)? (\w+ ){0,3}(over|back)`, "grant add manage": owns, "org title": owns,
	"service add --owns": owns,
}

// harmless lists the other commands that advice may name, besides those that only show something. A command that is in
// neither list fails the test, so that somebody decides where it belongs.
var harmless = []string{
	"account add", "account set", "address add", "authority new", "authority switch", "backup cancel",
	"backup create", "backup dismiss", "backup drill", "backup export", "backup init", "backup key new", "backup kit",
	"backup finish",
	"backup open", "backup restore", "backup schedule", "cluster set", "cluster start", "console", "dead requeue",
	"dev", "export", "grant add", "id new", "id pack", "id passphrase", "id sign", "import", "init", "issuer new",
	"job install", "key new", "key rotate", "kubernetes roll", "kubernetes secrets", "login", "mailbox create",
	"mailbox label", "mailbox retry", "mailbox set", "node add", "node adopt", "node bundle", "node cancel",
	"node install", "outbox init", "outbox relay", "outbox resend", "outbox retry",
	"node restart-all", "org adopt", "org init", "org renew", "org upload", "publish", "quota set",
	"receipt update", "renew", "send", "server", "service add", "service apply", "service export", "service request",
	"service update", "sidecar", "trust allow-earlier", "trust org add", "trust unsigned", "unblock",
	"unpack",
}

var (
	showsOnly = regexp.MustCompile(
		`(^| )(ls|show|status|explain|verify|check|doctor|peek|replay|capacity|ledger|help)$|^(bench|debug)`)
	// recommended matches a command up to the punctuation that ends it.
	recommended = regexp.MustCompile(`\bsealmq((?: (?:'[^' ]+'|"\w+"|[\w=/.:|$@*-]+(?:,\w+)*))+)`)
	// noCommand matches the labels in files, and prose about the program itself.
	noCommand = regexp.MustCompile(`^ (keyring|pins seen|request|(identity|epoch) private key|that |nor |program|X )`)
	// mention matches the words before a command that has run already, or that the reader is not asked to run.
	mention = regexp.MustCompile("(?i)\\b(that|which|of|from|by|if|after|before|for|" +
		"until you run|unfinished|repeat( each)?|pass to|runs) [\"`“]?$")
	// verbatim matches the words before a command that is meant to be typed as it stands.
	verbatim = regexp.MustCompile(`(: +|\n  )$`)
	// directoryOnly matches what works only with a directory of identities. Jobs and operators have one.
	directoryOnly = regexp.MustCompile(`--as(?:[ .,:)]|$)|sealmq id new( \w+)?($|[^\w ]| --replace)`)
)

// forDirectories lists the files whose texts are shown only to users of a directory of identities, or explain it.
var forDirectories = regexp.MustCompile(`^cmd/internal/cli/(app|hint|credentials)\.go$|` +
	`^cmd/internal/command/(access/(id\w*|login)|console/console)\.go$|` +
	`^manage/(provision/provision|identity/replace)\.go$|^client/(typescript/src/testing/|python/sealmq/testing\.py$)`)

// builtCommands has the dangerous commands that a file returns without any text. Their callers put the warning first.
var builtCommands = map[string]string{
	"manage/ops/ops.go":              "sealmq org title 'X' 'X'",
	"manage/doctor/names_titles.go":  "sealmq org title X 'X'",
	"manage/api/unsigned_senders.go": "sealmq org sign X X --earlier",
	"manage/renewal/titles.go":       "sealmq org withdraw 'X' 'X'",
	"manage/identity/unsigned.go":    "sealmq org sign X X",
	"manage/identity/successor.go":   "sealmq org sign X X",
}

func newQuietRoot() *cobra.Command {
	return newRoot(&cli.App{Out: cli.NewOutput(io.Discard, io.Discard)})
}

// An invocation is a command line that has been parsed against the table of commands.
type invocation struct {
	command     *cobra.Command
	args, flags []string
}

func parseInvocation(root *cobra.Command, words []string) (invocation, error) {
	v := invocation{command: root}
	for i := 0; i < len(words); i++ {
		word := words[i]
		flag, _, hasValue := strings.Cut(word, "=")
		isSub := func(c *cobra.Command) bool { return c.Name() == word }
		sub := slices.IndexFunc(v.command.Commands(), isSub)
		switch {
		case word == "--":
			v.args = append(v.args, words[i+1:]...)
			return v, nil
		case word == "--help":
			v.flags = append(v.flags, word)
		case strings.HasPrefix(word, "-") && word != "-":
			f := v.command.Flag(strings.TrimPrefix(flag, "--"))
			if len(flag) == 2 {
				v.command.InheritedFlags() // This merges the global flags into those of the command.
				f = v.command.Flags().ShorthandLookup(flag[1:])
			}
			if f == nil {
				return v, fmt.Errorf("%s has no flag %s", v.command.CommandPath(), flag)
			}
			if v.flags = append(v.flags, flag); f.NoOptDefVal == "" && !hasValue {
				i++
			}
		case sub >= 0 && len(v.args) == 0:
			v.command = v.command.Commands()[sub]
		default:
			v.args = append(v.args, word)
		}
	}
	return v, nil
}

func (v invocation) path() string { return strings.TrimPrefix(v.command.CommandPath(), "sealmq ") }

func (v invocation) has(word string) bool {
	return slices.Contains(v.flags, word) || slices.Contains(v.args, word)
}

// isGroup reports whether the command only has subcommands.
func (v invocation) isGroup() bool {
	return v.command.HasSubCommands() && v.command.Use == v.command.Name()
}

// checkArguments returns an error unless the command would accept its arguments.
func (v invocation) checkArguments() error {
	if v.has("--help") || v.has("...") {
		return nil
	}
	if len(v.args) > 0 && v.args[0] == "X" && v.command.HasSubCommands() {
		return nil // The subcommand is inserted.
	}
	if v.isGroup() {
		return fmt.Errorf("%s needs a subcommand", v.command.CommandPath())
	}
	for _, arg := range v.args {
		name, _, isSetting := strings.Cut(arg, "=")
		_, known := schema.ByName(name)
		if v.path() == "mailbox set" && isSetting && name != "X" && name != "KEY" && !known {
			return fmt.Errorf("there is no setting %s", name)
		}
	}
	if slices.Contains(v.args, "X") || v.command.Name() == "work" || v.command.Name() == "sidecar" {
		return nil // An insertion can be several arguments, and only cobra knows where a program's arguments begin.
	}
	return v.command.ValidateArgs(v.args)
}

// checkWarning returns an error if the command is dangerous, and the text before it does not say so.
func (v invocation) checkWarning(before string) error {
	if v.has("--help") || v.has("--dry-run") || v.isGroup() || showsOnly.MatchString(v.path()) {
		return nil
	}
	known := slices.Contains(harmless, v.path())
	for _, rule := range slices.Sorted(maps.Keys(dangers)) {
		condition, matches := strings.CutPrefix(rule+" ", v.path()+" ")
		if !matches || condition != "" && !v.has(strings.TrimSpace(condition)) {
			continue
		}
		known = true
		if !regexp.MustCompile("(?i)" + dangers[rule]).MatchString(before) {
			return fmt.Errorf("%q needs a warning before it that matches %s", rule, dangers[rule])
		}
	}
	if !known {
		return fmt.Errorf("add %q to the dangerous or to the harmless commands", v.path())
	}
	return nil
}

// splitCommand returns the words of a command, up to the end of its sentence.
func splitCommand(text string) (words []string) {
	for word := range strings.FieldsSeq(text) {
		if trimmed := strings.TrimRight(word, ".:"); word != "..." && word != "." && trimmed != word {
			return append(words, trimmed)
		}
		if words = append(words, word); word == "..." {
			break
		}
	}
	return words
}

// checkAdvice returns the faults of the commands in a text, and how many commands it has.
func checkAdvice(root *cobra.Command, text string) (faults []error, commands int) {
	prose := "" // What precedes a command. Earlier commands are left out, because they warn of nothing.
	for at := 0; ; commands++ {
		m := recommended.FindStringSubmatchIndex(text[at:])
		if m == nil {
			return faults, commands
		}
		before, line := text[:at+m[0]], text[at+m[2]:at+m[3]]
		prose += text[at : at+m[0]]
		if at += m[2]; noCommand.MatchString(line + " ") {
			continue
		}
		line, _, _ = strings.Cut(line, " sealmq ")
		v, err := parseInvocation(root, splitCommand(line))
		switch {
		case err != nil:
		case v.command == root && !v.has("...") && !v.has("X"):
			err = fmt.Errorf("there is no such command")
		case verbatim.MatchString(before) && !strings.HasPrefix(text, "# "): // A comment in a file names a group.
			err = v.checkArguments()
		}
		if err == nil && !mention.MatchString(before) {
			err = v.checkWarning(prose)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("sealmq%s: %w", line, err))
		}
		if path := " " + v.path(); strings.HasPrefix(line, path) {
			at += len(path)
		}
	}
}

// Every command that an error, a finding, a page or an alert names exists, and a dangerous one comes with a warning.
func TestAdviceIsSafeToFollow(t *testing.T) {
	root, found := newQuietRoot(), map[string]int{}
	for _, p := range readPassages(t) {
		if strings.TrimSpace(p.text) == builtCommands[p.file] {
			p.text = "This replaces, removes or owns something: " + p.text
		}
		faults, commands := checkAdvice(root, p.text)
		for _, err := range faults {
			t.Errorf("%s:%d: %v", p.file, p.line, err)
		}
		found[p.file[strings.LastIndex(p.file, "."):]] += commands
		if word := directoryOnly.FindString(p.text); word != "" && !forDirectories.MatchString(p.file) {
			t.Errorf("%s:%d: %q does not work with a credentials file", p.file, p.line, word)
		}
	}
	for _, kind := range []string{".go", ".ts", ".py", ".html", ".yml", ".txt"} {
		if found[kind] == 0 {
			t.Errorf("no command was found in the files that end with %s", kind)
		}
	}
}

func TestUnsafeAdviceIsFound(t *testing.T) {
	root := newQuietRoot()
	for text, want := range map[string]string{
		"start the service, or run on its host: sealmq recv X":       "needs a warning",
		"run sealmq recv jobs, which consumes a job":                 "needs a warning",
		"see sealmq upload discard --help, or: sealmq mailbox rm X":  "needs a warning",
		"an operator can allow it: sealmq grant add X manage X":      "needs a warning",
		"see sealmq status and then sealmq --context X dead discard": "needs a warning",
		"run: sealmq mailbox delete X":                               "needs a subcommand",
		"run sealmq explain":                                         "no such command",
		"run: sealmq dead ls X --all":                                "no flag",
		"run: sealmq dead requeue":                                   "arg(s)",
		"run: sealmq mailbox set X paused=none":                      "no setting",
		"run: sealmq connection close X":                             "dangerous or",
		"to consume it: sealmq recv X. Then: sealmq status":          "",
		"an operator can allow it: sealmq grant add X send X":        "",
	} {
		faults, _ := checkAdvice(root, text)
		if got := fmt.Sprint(faults); !strings.Contains(got, want) || (want == "") != (len(faults) == 0) {
			t.Errorf("%q has the faults %s", text, got)
		}
	}
}

// The examples in the help can be typed, and those for services use credentials files.
func TestExamplesCanBeTyped(t *testing.T) {
	word := regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\$\([^)]*\)|\S)+`)
	asService := regexp.MustCompile(`--as (\S+)`)
	var walk func(c *cobra.Command)
	root := newQuietRoot()
	walk = func(c *cobra.Command) {
		for _, m := range asService.FindAllStringSubmatch(c.Example, -1) {
			if !slices.Contains([]string{"admin", "siem", "prometheus"}, m[1]) {
				t.Errorf("%s: the example selects the service %s with --as", c.CommandPath(), m[1])
			}
		}
		for line := range strings.Lines(strings.ReplaceAll(c.Example, "\\\n", "")) {
			_, line, found := strings.Cut(line, " sealmq ")
			words := word.FindAllString(line, -1)
			endsCommand := func(w string) bool { return strings.ContainsAny(w[:1], "#|<>&") }
			if end := slices.IndexFunc(words, endsCommand); end > 0 {
				words = words[:end]
			}
			v, err := parseInvocation(root, words)
			if err == nil && found {
				err = v.checkArguments()
			}
			if err != nil {
				t.Errorf("%s: the example %q: %v", c.CommandPath(), line, err)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
}
