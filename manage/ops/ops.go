// Package ops implements the operations of several steps that the command line, the console and the sidecar share, such
// as explaining a mailbox and verifying the audit log. They need only a client. Operations return documents of package
// api, and report progress through the callbacks of [Env].
package ops

import (
	"context"
	"fmt"
	"iter"
	"time"
)

// Env is what an operation needs from the program that runs it. All fields must be set.
type Env struct {
	Timeout time.Duration // limits each request to the cluster, not the whole operation

	Say  func(format string, args ...any) // reports something that the user should know
	Step func(format string, args ...any) // reports progress; each call supersedes the previous one
}

// RequestContext returns the context for one request to the cluster.
func (e Env) RequestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, e.Timeout)
}

// Page returns up to limit items from the start of list, and reports whether more follow.
func Page[T any](list iter.Seq2[T, error], limit int) (page []T, more bool, _ error) {
	for item, err := range list {
		if err != nil || len(page) == limit {
			return page, err == nil, err
		}
		page = append(page, item)
	}
	return page, false, nil
}

// TitleCommand returns the command that signs the title for a grant.
func TitleCommand(subject, resource string) string {
	return fmt.Sprintf("sealmq org title '%s' '%s'", subject, resource) // Neither can contain a quote.
}
