package console

import (
	"bytes"
	"crypto/tls"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

var connections = flag.Int("connections", 10_000, "number of connections in BenchmarkScale; at most -occupied")

// allowConnections raises the limit of connections in the configuration of each node.
func allowConnections(c *local.Cluster) error {
	for _, n := range c.Nodes {
		text, err := os.ReadFile(n.ConfigFile())
		if err != nil {
			return err
		}
		raised := fmt.Appendf(nil, "connections = %d\n", *connections+1000)
		text = bytes.Replace(text, []byte("connections = 1000\n"), raised, 1)
		if err := os.WriteFile(n.ConfigFile(), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// connectReceivers opens connections that each subscribe to one mailbox and hold the lease of its message. They speak
// the protocol directly, because so many clients would compete with the nodes for the machine.
func (c *testCluster) connectReceivers() {
	ctx, dir := c.t.Context(), filepath.Join(c.Dir, "id", "shop")
	credentials, err := pki.LoadCredentials(pki.Files{Cert: filepath.Join(dir, "client.crt"),
		Key: filepath.Join(dir, "client.key"), CAs: []string{pki.CertFile(tree.CADir(c.Dir), pki.Client)}})
	check(c.t, err)
	config := credentials.Client(func(pki.Name) error { return nil }, wire.ALPN)
	status, err := admin.New(c.admin).Status(ctx)
	check(c.t, err)
	addresses := map[string]string{}
	for _, n := range c.Nodes {
		addresses[n.Name] = n.Options.Client.Address
	}
	var work errgroup.Group
	work.SetLimit(32)
	for i := range min(*connections, *occupied) {
		work.Go(func() error {
			box, err := c.shop.ShowMailbox(ctx, boxName(i))
			if err != nil {
				return err
			}
			conn, err := tls.Dial("tcp", addresses[status.Groups[box.Group].Leader], config)
			if err != nil {
				return err
			}
			c.t.Cleanup(func() { conn.Close() })
			return holdMessage(conn, i, wire.MailboxRef{Slot: wire.SlotOf(box.Name), ID: box.ID})
		})
	}
	check(c.t, work.Wait())
}

func holdMessage(conn *tls.Conn, worker int, box wire.MailboxRef) error {
	hello := &wire.Hello{
		MinVersion: wire.Version, MaxVersion: wire.Version, Capabilities: wire.ClientCapabilities,
		Client: "sealmq-go/v0.7.0 orders/1.4.2",
	}
	hello.SetInstance(fmt.Sprintf("orders-7c9d5b6f4-%05d", worker))
	subscribe := &wire.Subscribe{Mailbox: box, Attempt: box.ID, Receiver: box.ID, EpochHigh: math.MaxUint32,
		LeaseMillis: 3_600_000, CreditMessages: 1, CreditBytes: 1 << 20}
	if _, err := conn.Write(wire.AppendFrame(wire.AppendFrame(nil, 1, hello), 2, subscribe)); err != nil {
		return err
	}
	frames := wire.NewFrameReader(conn)
	frames.SetLimit(wire.FrameBytes)
	for _, want := range []wire.Type{wire.TypeHelloReply, wire.TypeDeliver} {
		if got, _, payload, err := frames.Next(); err != nil || got != want {
			return fmt.Errorf("want %v, got %v %q: %v", want, got, payload, err)
		}
	}
	return nil
}

// checkReceivers fails unless all connections of connectReceivers are still listed with their leases.
func (c *testCluster) checkReceivers() {
	list, err := admin.New(c.admin).Connections(c.t.Context(), admin.ConnectionFilter{})
	check(c.t, err)
	holders := 0
	for _, item := range list.Items {
		holders += int(min(item.Subscriptions, item.Leases))
	}
	if holders != min(*connections, *occupied) {
		c.t.Fatalf("%d connections hold a lease, and these nodes are missing: %v", holders, list.Missing)
	}
}
