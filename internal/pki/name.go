// Package pki issues and verifies a cluster's certificates. A cluster has three certificate authorities (CAs), each
// with its own trust domain. The package builds TLS configurations that admit only the names that the caller accepts.
//
// It deals with X.509, TLS and PEM files, and must not depend on permissions or protocols.
//
// The package maintains these invariants:
//
//   - Connections use TLS 1.3 without session tickets. Every decision about a peer is made in VerifyConnection, which
//     runs on both resumed and full handshakes.
//   - A certificate identifies its holder by exactly one URI name. Host names and IP addresses in it are ignored.
//   - A name is valid only if the CA of its own trust domain signed the certificate, even where several CAs are
//     trusted. A client certificate can therefore never pass as a peer or operator certificate.
//   - A private key that other users can read is rejected. A certificate file that fails to load changes nothing.
//
// A name has this form:
//
//	spiffe://<peer|client|operator>.<cluster, 32 hex digits>/<node|svc|operator|viewer|monitor|issuer|person>/<id>
//
// The peer CA signs nodes. The client CA signs services, and the nodes' client listeners. The operator CA signs
// operators, viewers, monitors, issuers, and the nodes' operator listeners. An issuer signs people: see [Issuer].
package pki

import (
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// Kind identifies one of a cluster's CAs.
type Kind string

// The three CAs of a cluster.
const (
	Peer     Kind = "peer"
	Client   Kind = "client"
	Operator Kind = "operator"
)

// Role is the type of a certificate's holder.
type Role string

// The roles. Each kind of CA signs only some of them.
const (
	Node    Role = "node"
	Service Role = "svc"
	Human   Role = "operator"
	Viewer  Role = "viewer"
	Monitor Role = "monitor"
	Issuing Role = "issuer"
	Person  Role = "person"
)

var roles = map[Kind][]Role{
	Peer:     {Node},
	Client:   {Node, Service},
	Operator: {Node, Human, Viewer, Monitor, Issuing, Person},
}

// ErrName means that a certificate does not carry exactly one well-formed name.
var ErrName = errors.New("certificate does not carry exactly one SealMQ name")

// Name identifies the holder of a certificate.
type Name struct {
	Kind    Kind
	Cluster [16]byte
	Role    Role
	ID      string
}

// TrimRole removes the prefix from the principal of an operator, a viewer, a monitor, an issuer or a person.
func TrimRole(principal string) string {
	role, id, ok := strings.Cut(principal, "/")
	if ok && Role(role) != Node && slices.Contains(roles[Operator], Role(role)) {
		return id
	}
	return principal
}

// CheckPrincipal checks that a text can be the principal of a client.
func CheckPrincipal(principal string) error { return CheckID(TrimRole(principal)) }

// CheckID checks that id has 1 to 64 characters from a-z, 0-9, '-', '_' and '.', and begins with a letter or digit.
func CheckID(id string) error {
	if len(id) == 0 || len(id) > 64 {
		return fmt.Errorf("%q must have 1 to 64 characters", id)
	}
	for i, c := range []byte(id) {
		letter := c >= 'a' && c <= 'z' || c >= '0' && c <= '9'
		if !letter && (i == 0 || c != '-' && c != '_' && c != '.') {
			return fmt.Errorf("%q may only contain a-z, 0-9, '-', '_' and '.', and must begin with a letter or digit",
				id)
		}
	}
	return nil
}

func (n Name) check() error {
	for _, r := range roles[n.Kind] {
		if r == n.Role {
			return CheckID(n.ID)
		}
	}
	return fmt.Errorf("the %s CA does not sign %s certificates", n.Kind, n.Role)
}

// Principal returns the holder's name as used in grants, blocks and commands: "shop", "operator/ann" or "node/n1".
func (n Name) Principal() string {
	if n.Role == Service || n.Role == "" {
		return n.ID
	}
	return string(n.Role) + "/" + n.ID
}

// URL returns the name as a certificate carries it.
func (n Name) URL() *url.URL {
	return &url.URL{Scheme: "spiffe", Host: string(n.Kind) + "." + hex.EncodeToString(n.Cluster[:]),
		Path: "/" + string(n.Role) + "/" + n.ID}
}

func (n Name) String() string { return n.URL().String() }

// ParseName parses the output of [Name.URL], and rejects any other form.
func ParseName(u *url.URL) (Name, error) {
	kind, cluster, _ := strings.Cut(u.Host, ".")
	role, id, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	n := Name{Kind: Kind(kind), Role: Role(role), ID: id}
	raw, err := hex.DecodeString(cluster)
	if err != nil || len(raw) != len(n.Cluster) {
		return Name{}, ErrName
	}
	copy(n.Cluster[:], raw)
	if n.check() != nil || n.URL().String() != u.String() {
		return Name{}, ErrName
	}
	return n, nil
}

// NameOf returns the name that a certificate carries.
func NameOf(c *x509.Certificate) (Name, error) {
	if len(c.URIs) != 1 {
		return Name{}, ErrName
	}
	return ParseName(c.URIs[0])
}

// authorityOf returns the kind and cluster of the authority whose certificate c is. The one URI name of such a
// certificate is the authority's trust domain.
func authorityOf(c *x509.Certificate) (Name, error) {
	notOne := errors.New("is not a SealMQ CA certificate")
	if !c.IsCA || len(c.URIs) != 1 {
		return Name{}, notOne
	}
	// A name in the trust domain must parse. The authority's own name is that domain without a path.
	member := *c.URIs[0]
	member.Path = "/" + string(Node) + "/any"
	name, err := ParseName(&member)
	if err != nil || c.URIs[0].String() != domainOf(name.Kind, name.Cluster).String() {
		return Name{}, notOne
	}
	return Name{Kind: name.Kind, Cluster: name.Cluster}, nil
}

// domainOf returns the trust domain of an authority.
func domainOf(kind Kind, cluster [16]byte) *url.URL {
	u := Name{Kind: kind, Cluster: cluster}.URL()
	u.Path = ""
	return u
}
