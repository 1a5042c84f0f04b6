package nodes

import (
	"net"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/fail"
)

// ParseMembers parses the values of --member, such as n1=host:port.
func ParseMembers(flags []string) ([]broker.Member, error) {
	var members []broker.Member
	for _, f := range flags {
		member, err := ParseMember("--member ", f)
		if err != nil {
			return nil, err
		}
		node, address, peer := member.Node, member.Client, member.Peer
		for _, m := range members {
			switch {
			case m.Node == node || m.Client == address:
				return nil, fail.Usage("--member %s: the name or address is used twice", f)
			case m.Peer == address || m.Client == peer:
				return nil, fail.Usage("--member %s: the port conflicts with %s of %s: "+
					"each node also uses its port plus one", f, m.Client, m.Node)
			}
		}
		members = append(members, member)
	}
	return members, nil
}

// ParseMember parses NAME=HOST:PORT. Errors begin with the prefix.
func ParseMember(prefix, text string) (m broker.Member, err error) {
	node, address, ok := strings.Cut(text, "=")
	host, port, err := net.SplitHostPort(address)
	n, bad := strconv.ParseUint(port, 10, 16)
	if !ok || err != nil || bad != nil || host == "" || n == 0 || n == 1<<16-1 {
		return m, fail.Usage("%s%s: must be NAME=HOST:PORT", prefix, text)
	}
	if err := pki.CheckID(node); err != nil {
		return m, fail.Usage("%s%s: the name %v", prefix, text, err)
	}
	return broker.Member{Node: node, Client: address, Peer: net.JoinHostPort(host, strconv.FormatUint(n+1, 10))}, nil
}

// ParseNode is like [ParseMember], but also refuses a host that cannot lead to a node.
func ParseNode(text string) (broker.Member, error) {
	m, err := ParseMember("", text)
	if err != nil {
		return m, err
	}
	host, _, _ := net.SplitHostPort(m.Client)
	if err := pki.CheckHost(strings.TrimSuffix(host, ".")); err != nil {
		return m, fail.Usage("%s: %v", text, err)
	}
	if net.ParseIP(host).IsUnspecified() {
		return m, fail.Usage("%s: other machines cannot connect to %s: use the address of the node's host", text, host)
	}
	return m, nil
}
