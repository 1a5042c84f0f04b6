package admin

import (
	"context"
	"sync"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
)

// MissingNode is a node whose part of a result is missing.
type MissingNode struct {
	Node string
	Err  error // has the code unsupported if the node's version lacks the request
}

// askAllNodes calls ask for all nodes concurrently. It returns the answers and the nodes that gave none, both in the
// order of the nodes' names. It fails only if no node has answered.
func askAllNodes[T any](ctx context.Context, c *Client, ask func(context.Context, *transport.Node) (T, error),
) (answers []T, missing []MissingNode, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	nodes, err := c.findNodes(ctx, nil)
	if err != nil {
		return nil, nil, err
	}
	results, failures := make([]T, len(nodes)), make([]error, len(nodes))
	var asked sync.WaitGroup
	for i, n := range nodes {
		asked.Go(func() {
			ctx, cancel := n.LimitAfterLookup(ctx, 2*statusTimeout)
			defer cancel()
			results[i], failures[i] = ask(ctx, n)
		})
	}
	asked.Wait()
	for i, n := range nodes {
		if failures[i] == nil {
			answers = append(answers, results[i])
			continue
		}
		missing = append(missing, MissingNode{n.ID, failures[i]})
		if err == nil || errs.Is(err, errs.CodeUnreachable) { // A refusal says more than a node that is down.
			err = failures[i]
		}
	}
	if len(answers) == 0 {
		return nil, missing, err
	}
	return answers, missing, nil
}
