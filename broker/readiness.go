package broker

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// maxTimeAhead is how far the cluster's time can be ahead of the clocks before clients refuse to date messages by it.
const maxTimeAhead = 24 * time.Hour

// probePeersTimeout is how long a probe waits for other nodes. The probes of the chart time out after five seconds.
const probePeersTimeout = 2 * time.Second

// notReadyReason explains why the node cannot serve receives. If storing is set, it also checks sends. It returns "" if
// the node is ready.
func (b *Broker) notReadyReason(storing bool) string {
	switch {
	case !b.serving.Load():
		return "the node is starting or copying a snapshot from another node"
	case b.node.Stopping():
		return "the node is stopping"
	case !b.identities.areValidAt(b.clusterTime()):
		return "a certificate of this node has expired"
	case b.node.Stalled():
		return "a write to the node's disk is stalled"
	case !b.node.Ready() && b.node.BelowFloor():
		return "the cluster is starting, or some of its nodes must be upgraded"
	case !b.node.Ready():
		return "a group has no known leader, or the node has lost contact with the other nodes"
	case storing && b.node.FullMember() != "":
		return "the disk of a node is nearly full"
	case storing && b.node.Backups().Closed():
		return "the cluster was restored and has not been opened yet"
	case storing && b.node.TimeState().Ahead > maxTimeAhead:
		return "the cluster's time is ahead of the clocks of its nodes"
	}
	return ""
}

// serveReady says whether messages can be stored. A follower is ready too: it answers with a hint to the leader.
// Whatever routes clients by the answer asks with for=connections, or it would keep away the receivers that make room
// on a full disk, and the operator who opens a restored cluster.
//
// Whatever stops nodes by the answer adds copies=complete.
func (b *Broker) serveReady(w http.ResponseWriter, r *http.Request) {
	purpose, copies := r.URL.Query().Get("for"), r.URL.Query().Get("copies")
	if purpose != "" && purpose != "connections" || copies != "" && copies != "complete" {
		http.Error(w, "/readyz takes only for=connections and copies=complete", http.StatusBadRequest)
		return
	}
	if why := b.notReadyReason(purpose == ""); why != "" {
		http.Error(w, "cannot store messages: "+why+"; see: sealmq doctor", http.StatusServiceUnavailable)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), probePeersTimeout)
	defer cancel()
	if copies != "" && b.node.HoldsUpDrain(ctx) {
		http.Error(w, "the node is still copying data, so stop no other node; see: sealmq status",
			http.StatusServiceUnavailable)
		return
	}
	w.Write([]byte("ok\n"))
	if at := b.identities.earliestExpiryToRenew(); !at.IsZero() {
		fmt.Fprintf(w, "a certificate of this node expires on %s: renew it\n", at.UTC().Format(time.DateOnly))
	}
}
