package rest

import (
	"context"

	"github.com/sealmq/sealmq/internal/tracecontext"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/route"
)

// sendContext returns the context for the sends of a request, with its timeout and its trace. The trace headers are
// not among the parameters of a route, because no value of theirs may fail a request.
func sendContext(r *route.Request) context.Context {
	ctx := backend.WithTimeout(r.Context(), r.Params.Get("timeout").Duration())
	return tracecontext.NewContext(ctx, tracecontext.FromRequest(r.HTTP().Header))
}
