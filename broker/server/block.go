package server

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"net/netip"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
)

const (
	// blockedGrace is how long a client may take to leave once it is blocked, or an operator closes it.
	blockedGrace = time.Second
	// blockFreshMillis is how long after a block a new leader still gives back what the principal has leased. Later,
	// the leases may be those of a newer certificate.
	blockFreshMillis = 60_000
)

// Blocked reports whether a block revokes the client certificate of a connection, or an address rule lacks its remote
// address, which is a host and a port. It also returns true if the certificate names no principal.
func Blocked(g *machine.Grants, s tls.ConnectionState, remote string) bool {
	principal, err := principalOf(s)
	if err != nil {
		return true
	}
	return isShutOut(g, machine.Caller{
		Principal: principal, IssuedMillis: pki.IssuedAt(s.PeerCertificates[0]).UnixMilli(), Address: hostOf(remote),
		Key: sha256.Sum256(s.PeerCertificates[0].RawSubjectPublicKeyInfo),
	})
}

// isShutOut reports whether a caller must be disconnected: it is blocked, its address is outside its address rule, or
// it is a person whose account no longer has a role.
func isShutOut(g *machine.Grants, who machine.Caller) bool {
	_, blocked := g.BlockOf(who)
	return blocked || g.Addresses().Against(who) != nil || who.Issuer != "" && g.RoleOf(who) == machine.RoleNone
}

// hostOf returns the IP address of a host and a port. If there is none, it returns one that no range contains.
func hostOf(remote string) netip.Addr {
	at, _ := netip.ParseAddrPort(remote)
	return at.Addr().Unmap().WithZone("")
}

// watchBlocks gives back what blocked principals have leased, whenever a principal is blocked and whenever this node
// begins to lead a group.
func (s *Server) watchBlocks(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.blocks:
		}
		for _, g := range s.mail {
			if err := g.releaseBlockedLeases(); err != nil && !errors.Is(err, storage.ErrAbsent) {
				s.log.Error("cannot read the leases of blocked principals; their messages are redelivered when the "+
					"leases expire",
					"group", g.ID(), "err", err)
			}
		}
	}
}

// signalBlockCheck asks watchBlocks to check for newly blocked principals. It never blocks.
func (s *Server) signalBlockCheck() { background.Signal(s.blocks) }

// releaseBlockedLeases releases the leased messages of the principals that were blocked since the last call. It does
// nothing unless this node leads the group.
func (g *mailGroup) releaseBlockedLeases() error {
	if g.MustLead() != nil {
		return nil
	}
	var fresh []string
	for b := range g.server.control.Grants().Blocks() {
		if g.blocked[b.Subject] == b.BeforeMillis {
			continue
		}
		g.blocked[b.Subject] = b.BeforeMillis
		if g.NowMillis()-b.CreatedMillis < blockFreshMillis {
			fresh = append(fresh, b.Subject)
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	seen := map[uint64]bool{}
	return rows.Deadlines(func(d storage.Deadline) error {
		if seen[d.Mailbox] {
			return nil
		}
		seen[d.Mailbox] = true
		mb, err := rows.Mailbox(d.Mailbox)
		if errors.Is(err, storage.ErrNotFound) {
			return nil // deleted meanwhile
		}
		for _, principal := range fresh {
			if err == nil {
				err = g.releaseLeasesOf(rows, &mb, principal)
			}
		}
		return err
	})
}

// releaseLeasesOf proposes to release all messages that a principal has leased from a mailbox.
func (g *mailGroup) releaseLeasesOf(rows storage.Reader, mb *storage.Mailbox, principal string) error {
	releases, err := machine.PlanReleases(rows, mb, principal)
	for _, command := range releases {
		// An error means that this node no longer leads the group, or is stopping. The next leader looks again.
		g.ProposeNow(node.NewCommand(command.Append, releaseDone{group: g}))
	}
	return err
}
