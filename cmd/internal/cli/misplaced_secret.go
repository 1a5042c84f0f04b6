package cli

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/fail"
)

// An input is a value that the user has given, with the name that an error has for its source.
type input struct{ source, value string }

var (
	// pathPlaceholder matches the words of the help that stand for a path.
	pathPlaceholder = regexp.MustCompile(`\b(FILE|DIR|PATH|SOURCE)\b`)
	// pathVariable matches the environment variables that name a file which may have a secret.
	pathVariable = regexp.MustCompile(`^(SEALMQ_(CONTEXT|\w+_(FILE|KEY|CERT|CA))|AWS_\w+_FILE)$`)
	// secretPiece matches the beginning of each longer word in a secret. Quoting it or cleaning its path keeps those.
	secretPiece = regexp.MustCompile(`([A-Za-z0-9]{12})[A-Za-z0-9]*`)
)

// listPathInputs returns the values of the flags and arguments that are paths according to a command's help.
func listPathInputs(cmd *cobra.Command) (all []input) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		placeholder, _ := pflag.UnquoteUsage(f)
		if !pathPlaceholder.MatchString(placeholder) {
			return
		}
		values := []string{f.Value.String()}
		if list, is := f.Value.(pflag.SliceValue); is {
			values = list.GetSlice()
		}
		for _, value := range values {
			all = append(all, input{"--" + f.Name, value})
		}
	})
	if arguments, _, _ := strings.Cut(cmd.Use, " --"); pathPlaceholder.MatchString(arguments) {
		for _, value := range cmd.Flags().Args() {
			all = append(all, input{"an argument", value})
		}
	}
	return all
}

// refuseSecrets returns an error if a flag or an argument has a secret in place of a path. The command could print that
// in a warning, or make it the name of a file.
func refuseSecrets(cmd *cobra.Command) error {
	for _, in := range listPathInputs(cmd) {
		if err := credentials.CheckPath(in.value); err != nil {
			return fail.Usage("%s: %v", in.source, err)
		}
	}
	return nil
}

// HideSecrets removes a secret of the command line from a command's error, and also a path that may be one. It replaces
// the whole texts only if they show the value in another form. args is the command line, which need not be valid.
func HideSecrets(cmd *cobra.Command, args []string, p fail.Problem) fail.Problem {
	inputs := listPathInputs(cmd)
	for _, variable := range os.Environ() {
		if name, value, _ := strings.Cut(variable, "="); pathVariable.MatchString(name) {
			inputs = append(inputs, input{"$" + name, value})
		}
	}
	for _, value := range args {
		if credentials.IsSecret(value) {
			inputs = append(inputs, input{"an argument", value})
		}
	}
	for _, in := range inputs {
		if !credentials.MayBeSecret(in.value) {
			continue
		}
		hide := strings.NewReplacer(in.value, "<"+credentials.HiddenPath+">").Replace
		p.Message, p.Hint = hide(p.Message), hide(p.Hint)
		if showsPieceOf(p.Message+"\n"+p.Hint, in.value) {
			p.Message = in.source + " cannot be used. The details are not shown, because its value looks like a secret"
			p.Hint = "pass the path of an existing file, and not its content"
			break
		}
	}
	return p
}

// showsPieceOf reports whether a text has a secret, or a recognizable part of it.
func showsPieceOf(text, secret string) bool {
	return strings.Contains(text, strings.TrimSpace(secret)) ||
		slices.ContainsFunc(secretPiece.FindAllStringSubmatch(secret, -1), func(piece []string) bool {
			return strings.Contains(text, piece[1])
		})
}
