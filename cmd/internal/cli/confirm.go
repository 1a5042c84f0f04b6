package cli

import (
	"bufio"
	"context"
	"fmt"
	"strings"
)

// CanAsk reports whether a person can see a question and answer it: standard input and standard error must both be
// terminals. Every confirmation depends on it. A passphrase does not, because its prompt and its answer both use the
// controlling terminal, and so work in a pipeline.
func (a *App) CanAsk() bool { return IsTerminal(a.Stdin) && a.Out.StderrTerminal }

// AskForLine prints a question, and returns the answer without the space around it. It returns "" if it cannot ask, or
// if ctx ends first.
func (a *App) AskForLine(ctx context.Context, format string, args ...any) string {
	if !a.CanAsk() {
		return ""
	}
	fmt.Fprintf(a.Out.Stderr, format, args...)
	answer := make(chan string, 1)
	go func() { // An interrupt only ends ctx, so it would not end the read.
		line, _ := bufio.NewReader(a.Stdin).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case text := <-answer:
		return text
	case <-ctx.Done():
		fmt.Fprintln(a.Out.Stderr)
		return ""
	}
}

// AskToContinue prints a warning, and reports whether the person at the terminal agrees to continue.
func (a *App) AskToContinue(ctx context.Context, format string, args ...any) bool {
	answer := strings.ToLower(a.AskForLine(ctx, "%s Continue? [y/N] ", fmt.Sprintf(format, args...)))
	return answer == "y" || answer == "yes"
}
