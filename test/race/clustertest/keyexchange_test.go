package clustertest

import (
	"crypto/tls"
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

// By default only the operator listener takes a classical key exchange. The options turn that round.
func TestKeyExchangeOfEachListener(t *testing.T) { Simulate(t, testKeyExchangeOfEachListener) }

func testKeyExchangeOfEachListener(t *testing.T) {
	for _, set := range []bool{false, true} {
		c := StartCluster(t, 1, 1, func(o *broker.Options) {
			WithOperatorListener(o)
			o.ClassicalClients, o.HybridOperators = set, set
		})
		config := c.TLSConfig(c.Certificate(t, "operator/looker"))
		config.CurvePreferences, config.NextProtos = []tls.CurveID{tls.X25519}, nil
		agrees := func(address string) bool {
			conn, err := DialTLS(address, config)
			if err == nil {
				conn.Close()
			}
			return err == nil
		}
		client, operator := agrees(c.Nodes["n1"].Client.Address), agrees(c.Node("n1").OperatorAddress().String())
		if client != set || operator == set {
			t.Errorf("options %v: the client listener agrees: %v, the operator listener: %v", set, client, operator)
		}
	}
}
