package prove

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

// checkBodies has every node read the bodies of all messages that are not done with from its own disk. Once the node
// has fetched what it lacks since a seed, none may be missing.
func (c *cluster) checkBodies() {
	c.t.Helper()
	var all sync.WaitGroup
	defer all.Wait()
	for _, n := range c.Nodes {
		all.Go(func() { c.checkBodiesOf(n) })
	}
}

func (c *cluster) checkBodiesOf(n *local.Node) {
	found, answer := c.askBodies(n)
	for until := time.Now().Add(5 * readyWithin); found == nil || found.Seeding; found, answer = c.askBodies(n) {
		if time.Now().After(until) {
			c.t.Errorf("%s does not get the bodies that it lacks: %s", n.Name, answer)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	shown("bodies read from disks", int(found.Messages))
	shown("missing there", int(found.Missing))
	if found.Missing > 0 {
		c.t.Errorf("%s lacks %d bodies of %d: %+v", n.Name, found.Missing, found.Messages, found.Places)
	}
}

// askOperator gets a page from the operator listener of a node, whose clock may be in another year.
func (c *cluster) askOperator(n *local.Node, path string) (*http.Response, error) {
	admin := tree.IdentityDir(c.Dir, "admin")
	credentials, err := pki.LoadCredentials(pki.Files{
		Cert: filepath.Join(admin, "client.crt"), Key: filepath.Join(admin, "client.key"),
		CAs: []string{n.Options.Operator.TLS.CA},
	})
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: credentials.ClientAnyDate(func(pki.Holder) error { return nil }), DisableKeepAlives: true,
	}, Timeout: 5 * readyWithin}
	return client.Get("https://" + operatorAddress(n) + path)
}

// askBodies asks the operator listener of a node. It returns nil while the listener starts or stops, as during a seed.
func (c *cluster) askBodies(n *local.Node) (found *broker.BodyCheck, answer string) {
	response, err := c.askOperator(n, "/bodies")
	if err != nil {
		return nil, err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode == http.StatusServiceUnavailable {
		return nil, fmt.Sprintf("%s %s %v", response.Status, body, err)
	}
	if err := json.Unmarshal(body, &found); err != nil ||
		(response.StatusCode == http.StatusOK) != (found.Missing == 0) {
		return nil, fmt.Sprintf("%s %s %v", response.Status, body, err)
	}
	return found, string(body)
}
