package api

import (
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
)

// MissingNode is a node whose part of a document is missing.
type MissingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// MissingNodesOf describes the nodes that have not answered. The result is never nil.
func MissingNodesOf(missing []admin.MissingNode) []MissingNode {
	items := []MissingNode{}
	for _, m := range missing {
		reason := "it has not answered"
		if errors.Is(m.Err, client.CodeUnreachable) {
			reason = "it is unreachable"
		}
		items = append(items, MissingNode{m.Node, reason})
	}
	return items
}
