package cli

import (
	"bufio"
	"context"
	"fmt"
	"strings"
)

// AskToContinue prints a warning, and reports whether the person at the terminal agrees to continue.
func (a *App) AskToContinue(ctx context.Context, format string, args ...any) bool {
	fmt.Fprintf(a.Out.Stderr, "%s Continue? [y/N] ", fmt.Sprintf(format, args...))
	answer := make(chan string, 1)
	go func() { // An interrupt only ends ctx, so it would not end the read.
		line, _ := bufio.NewReader(a.Stdin).ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case text := <-answer:
		return text == "y" || text == "yes"
	case <-ctx.Done():
		fmt.Fprintln(a.Out.Stderr)
		return false
	}
}
