// Command sealmq is SealMQ's main program. It runs a node, and it is the command-line client for users and operators.
//
// This package assembles the command tree, and turns errors into exit codes. The commands are in the packages under
// cmd/internal/command.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/manage/fail"
)

// Unlike main, init is sure to run on the first thread. An exec from another thread would make the process appear to
// have exited for a moment.
func init() {
	if runsNode(os.Args[1:]) {
		process.RelaxTimers()
	}
}

// runsNode reports whether a command line makes this process a node.
func runsNode(args []string) bool {
	if !slices.Contains(args, "server") && !slices.Contains(args, "bench") {
		return false
	}
	command, _, err := newRoot(&cli.App{Out: cli.NewOutput(io.Discard, io.Discard)}).Find(args)
	return err == nil && (command.CommandPath() == "sealmq server" || command.CommandPath() == "sealmq bench node")
}

func main() {
	process.PostponeCollection()
	process.CrashWithSignal() // exit code 2 would say that nothing was done, and keep a node from being started again
	// Without a handler for SIGPIPE, writing to a closed stdout would end the program. With one, the write returns an
	// error, and `recv` can give its message back.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	os.Exit(run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run runs one command line and returns its exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &cli.App{Out: cli.NewOutput(stdout, stderr), Stdin: stdin}
	defer a.Close()
	root := newRoot(a)
	cli.UseDurationParser(root)
	root.SetArgs(args)
	command, err := root.ExecuteContextC(ctx)
	if err = a.Conclude(err); err == nil {
		return fail.ExitOK
	}
	p := fail.Explain(err)
	if !a.Began {
		a.Out.JSON = asksForJSON(args)
		p = misused(command, p)
	} else {
		p = a.SuggestName(command, p)
		p.Hint = a.FitHint(p.Hint)
	}
	if !p.Silent {
		a.Out.Problem(cli.HideSecrets(command, args, p))
	}
	return p.Exit
}

// wrongCount matches cobra's errors about the number of arguments.
var wrongCount = regexp.MustCompile(`^(accepts|requires) .* arg\(s\)`)

// misused adds to an error from before a command began how the command is used.
func misused(command *cobra.Command, p fail.Problem) fail.Problem {
	if p.Code == "failure" { // a wrong number of arguments, or an unknown flag or command
		p.Exit, p.Code = fail.ExitUsage, "usage"
		if wrongCount.MatchString(p.Message) {
			amount, args := "few", command.Flags().Args()
			for n := range args {
				if command.ValidateArgs(args[:n]) == nil {
					amount = "many"
				}
			}
			p.Message = fmt.Sprintf("too %s arguments for %q", amount, command.CommandPath())
		}
		p.Hint = fmt.Sprintf("usage: %s\nsee:   %s --help", command.UseLine(), command.CommandPath())
	}
	return p
}

// asksForJSON looks for -o json in arguments that could not be parsed.
func asksForJSON(args []string) bool {
	line := " " + strings.Join(args, " ") + " "
	for _, form := range []string{" -o json ", " -ojson ", " -o=json ", " --output json ", " --output=json "} {
		if strings.Contains(line, form) {
			return true
		}
	}
	return false
}
