package pgtest

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
)

// These ports lie below those of test clusters and of outgoing connections, so nothing takes one during a restart.
const (
	lowestPort = 10300
	portCount  = 1700
)

// A port belongs to the process that has bound its number for datagrams, which PostgreSQL does not use.
type port struct {
	number int
	claim  net.PacketConn
}

func claimPort() (*port, error) {
	for _, offset := range rand.Perm(portCount) {
		p := &port{number: lowestPort + offset}
		var err error
		if p.claim, err = net.ListenPacket("udp", p.address()); err != nil {
			continue
		}
		if listener, err := net.Listen("tcp", p.address()); err == nil {
			return p, listener.Close()
		}
		p.release()
	}
	return nil, errors.New("there is no free port for PostgreSQL")
}

func (p *port) address() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(p.number)) }

func (p *port) release() {
	if p != nil {
		p.claim.Close()
	}
}
