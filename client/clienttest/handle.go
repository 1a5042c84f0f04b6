package clienttest

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/handlertest"
)

// Result has the fields of [handlertest.Result], which documents them.
type Result handlertest.Result

// Handle calls [handlertest.Handle]. A test that needs no cluster compiles faster if it imports only that package.
func Handle(ctx context.Context, handler client.Handler, m *client.Message) Result {
	return Result(handlertest.Handle(ctx, handler, m))
}

// HandleBatch calls [handlertest.HandleBatch].
func HandleBatch(ctx context.Context, handler client.BatchHandler, messages ...*client.Message) []Result {
	var results []Result
	for _, r := range handlertest.HandleBatch(ctx, handler, messages...) {
		results = append(results, Result(r))
	}
	return results
}
