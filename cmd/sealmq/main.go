// Command sealmq is the whole product in one program: a node, a cluster for trying things out, the demo, the command
// line, the load generator and the tools that look into files.
//
// There is a file for each group of commands, and each command turns flags into options and makes one call. Three
// files know something that no other does: output.go prints, exit.go knows exit codes, config.go reads a node's
// configuration.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/internal/process"
)

func main() {
	process.CrashWithSignal() // exit code 2 would say that nothing was done, and keep a node from being started again
	// Without a handler for SIGPIPE, writing to a closed stdout would end the program. With one, the write returns an
	// error, and `recv` can give its message back.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	os.Exit(run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run runs one command line and returns its exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{out: newOutput(stdout, stderr), stdin: stdin}
	root := newRoot(a)
	root.SetArgs(args)
	command, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitDone
	}
	p := explain(err)
	if !a.began {
		a.out.json = asksForJSON(args)
		p = misused(command, p)
	} else {
		p = a.suggestName(command, p)
	}
	if !p.silent {
		a.out.problem(p)
	}
	return p.exit
}

// misused adds to an error from before a command began how the command is used.
func misused(command *cobra.Command, p problem) problem {
	if p.code == "failure" { // a wrong number of arguments, or an unknown flag or command
		p.exit, p.code = exitUsage, "usage"
		p.hint = fmt.Sprintf("usage: %s\nsee:   %s --help", command.UseLine(), command.CommandPath())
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
