package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/wire"
)

// typos is how many letters of a word may be wrong for it to be suggested.
const typos = 2

// nearest returns up to three of the known words that typed is most like, and none if it is one of them.
func nearest(typed string, known []string) (near []string) {
	if slices.Contains(known, typed) {
		return nil
	}
	typed = strings.ToLower(typed)
	best := min(typos, len(typed)/2)
	for _, word := range known {
		d := distance(typed, word)
		if len(typed) > typos && (strings.HasPrefix(word, typed) || swapped(typed, word)) {
			d = min(d, 1)
		}
		if d < best {
			best, near = d, nil
		}
		if d == best && len(near) < 3 {
			near = append(near, word)
		}
	}
	return near
}

// swapped reports whether a is b with two neighbouring letters in the wrong order.
func swapped(a, b string) bool {
	for i := range len(a) - 1 {
		if a[:i]+a[i+1:i+2]+a[i:i+1]+a[i+2:] == b {
			return true
		}
	}
	return false
}

// didYouMean returns the end of an error's message, which is empty if there are no words.
func didYouMean(words []string) string {
	if len(words) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(words, " or ") + "?"
}

// synonyms are what other programs call our commands.
var synonyms = map[string][]string{
	"send":    {"publish", "pub", "produce", "put", "push"},
	"recv":    {"receive", "consume", "subscribe", "sub", "get", "pull"},
	"mailbox": {"queue", "topic", "stream"},
	"id":      {"identity", "user"},
	"ls":      {"list"},
	"rm":      {"remove", "delete", "del", "revoke"},
	"discard": {"rm", "remove"},
	"cancel":  {"rm", "remove"},
	"show":    {"info", "describe", "get"},
	"create":  {"new", "add"},
	"new":     {"create", "add"},
	"add":     {"create", "new"},
}

// onlyCommands refuses arguments where a command is expected, and suggests what may have been meant.
func onlyCommands(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names, near []string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
		if slices.Contains(synonyms[sub.Name()], args[0]) {
			near = append(near, sub.Name())
		}
	}
	if near == nil {
		near = nearest(args[0], names)
	}
	return fmt.Errorf("unknown command %q for %q%s", args[0], cmd.CommandPath(), didYouMean(near))
}

// suggestFlag improves the error about an unknown flag. Behind a mistyped command, the flag is not at fault.
func suggestFlag(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return onlyCommands(cmd, args)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	near := nearest(unknown.GetSpecifiedName(), names)
	if oneDash := unknown.GetSpecifiedShortnames(); slices.Contains(names, oneDash) {
		near = []string{oneDash}
	}
	for i := range near {
		near[i] = "--" + near[i]
	}
	return fmt.Errorf("%w%s", err, didYouMean(near))
}

// suggestName adds to the problem of a command whose first argument may be mistyped. Somebody without a right to a
// mailbox is not told whether it exists. Programs, which ask for JSON, do not wait for the look at the cluster.
func (a *app) suggestName(cmd *cobra.Command, p problem) problem {
	typed := cmd.Flags().Arg(0)
	invalid := p.code == "bad_request" && strings.HasSuffix(p.message, wire.ErrName.Error()) &&
		wire.CheckName(typed) != nil
	if a.out.json || typed == "" || !invalid && p.code != "not_found" && p.code != "permission_denied" {
		return p
	}
	if invalid {
		p.message += fmt.Sprintf(": %q", typed)
	}
	var known []string
	switch kind := argumentAt(cmd, 0); {
	case strings.HasPrefix(kind, "MAILBOX") && !strings.ContainsAny(typed, "*>"):
		known = a.mailboxNames(cmd, "", typed[:len(typed)/2], typed) // there may be more than a page of them
	case (kind == "IDENTITY" || kind == "SUBJECT") && p.code == "not_found":
		known, _ = a.complete(cmd, kind, "")
	}
	p.message += didYouMean(nearest(typed, known))
	return p
}

// distance returns the number of single-letter changes from a to b (Levenshtein).
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal = row[j+1]
			row[j+1] = min(change, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}
