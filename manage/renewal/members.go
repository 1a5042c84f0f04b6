package renewal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
)

// reportMissingMembers reports each member that uses a certificate which is not renewed here, and returns an item for
// it. The cluster's copies cannot fill the gap, because they include those of former nodes with the same names.
func (r *Renewal) reportMissingMembers(ctx context.Context) (items []Item) {
	if r.cluster == nil {
		return nil
	}
	for _, node := range slices.Sorted(maps.Keys(r.cluster.nodes)) {
		if node == anyNode {
			continue
		}
		problem := r.explainUnrenewed(ctx, node)
		if problem == "" {
			continue
		}
		name := string(pki.Node) + "/" + node
		r.report.addOutcome(name, &ca.Error{Kind: ca.NotFound, Message: problem})
		items = append(items, Item{Name: name, Missing: true})
	}
	return items
}

// explainUnrenewed says why a certificate of a member would expire, or returns "".
func (r *Renewal) explainUnrenewed(ctx context.Context, node string) string {
	const adopt = "Copy config.toml and tls/ from its host into a directory, and run: sealmq node adopt DIR"
	if !r.register.RenewsNode(node) {
		return fmt.Sprintf("node %s will expire, because its certificates are missing or retired here. %s", node, adopt)
	}
	shown, err := r.cluster.fetchCertificate(ctx, node)
	if err != nil {
		return "" // A node that is down fetches its renewals later, also after they were due.
	}
	switch known := r.register.ForKey(shown); {
	case known == nil:
		return fmt.Sprintf("node %s will expire, because it uses a key that is unknown here. %s", node, adopt)
	case known.Retired:
		return fmt.Sprintf("node %s will expire, because it still uses a retired key. Install its new keys from: "+
			"sealmq node bundle %[1]s", node)
	}
	return ""
}

// CheckMembers returns an error unless each of the nodes is a present member, and serves clients with the key in its
// files. It also works after the certificates have expired.
func (r *Renewal) CheckMembers(ctx context.Context, nodes []*ca.NodeFiles) error {
	cluster, err := r.reachCluster()
	if err != nil {
		return err
	}
	defer cluster.close()
	listing, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	if err := cluster.awaitNodes(listing); errors.Is(err, errUnreachable) {
		return &ca.Error{Kind: ca.Unreachable, Message: err.Error(),
			Hint: "the nodes must be running, be at the addresses in the context, and trust these CAs"}
	} else if err != nil {
		return err
	}
	for _, n := range nodes {
		if cluster.nodes[n.Name] == nil {
			return newRefusal("%s: node %s is not a member of the cluster", n.Dir, n.Name)
		}
		shown, err := cluster.fetchCertificate(ctx, n.Name)
		if err != nil {
			return &ca.Error{Kind: ca.Unreachable, Message: fmt.Sprintf("node %s: %v", n.Name, err),
				Hint: "only a running node can prove its key. Start it, or adopt the others first"}
		}
		isShown := func(c *ca.Certificate) bool { return bytes.Equal(c.PublicKey(), shown.PublicKey()) }
		if !slices.ContainsFunc(n.Certificates, isShown) {
			return newRefusal("%s: the running node %s has another key, so these are not its files", n.Dir, n.Name)
		}
	}
	return nil
}
