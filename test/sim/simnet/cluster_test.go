package simnet_test

import (
	"net/netip"
	"slices"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// Clusters start in parallel bubbles without any option, and each node has a host of its own unless OneHost is set.
func TestClustersNeedNoOption(t *testing.T) {
	for name, want := range map[string]int{"own hosts": 4, "one host": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Run(t, func(t *testing.T) {
				var senders hostSet
				simnet.New(t, simnet.Options{OneHost: want == 1, OnWrite: senders.add})
				clienttest.StartWith(t, clienttest.Options{Nodes: 3})
				if got := senders.len(); got != want {
					t.Errorf("%d hosts sent data, want %d", got, want)
				}
			})
		})
	}
}

type hostSet struct {
	mu    sync.Mutex
	hosts []netip.Addr
}

func (s *hostSet) add(from, _ netip.AddrPort, _ []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.hosts, from.Addr()) {
		s.hosts = append(s.hosts, from.Addr())
	}
}

func (s *hostSet) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.hosts)
}
