package clienttest

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/handlertest"
)

// Result is an alias of [handlertest.Result], which documents it.
type Result = handlertest.Result

// Handle calls [handlertest.Handle]. A test that needs no cluster compiles faster if it imports only that package.
func Handle(ctx context.Context, handler client.Handler, m *client.Message) Result {
	return handlertest.Handle(ctx, handler, m)
}

// HandleBatch calls [handlertest.HandleBatch].
func HandleBatch(ctx context.Context, handler client.BatchHandler, messages ...*client.Message) []Result {
	return handlertest.HandleBatch(ctx, handler, messages...)
}
