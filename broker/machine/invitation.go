package machine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// InvitationMillis is how long an invitation can be used.
const InvitationMillis = dayMillis

// invitePerson deletes the credentials of an account, and ends its certificates. The invitation may be zero.
func (c *Control) invitePerson(p storage.Person, id [8]byte, invitation [32]byte, inviter string) {
	p.ID = id
	p.Methods = 0
	p.Sealed = nil
	clearInvitation(&p)
	if invitation != [32]byte{} && !c.hasLostAccess(inviter) {
		p.Invitation = invitation
		p.InvitedUntilMillis = c.now + InvitationMillis
		if c.level >= levelInvitations && inviter != p.Creator {
			p.Inviter = inviter
		}
	}
	c.putPerson(p)
}

func clearInvitation(p *storage.Person) {
	p.Invitation = [32]byte{}
	p.InvitedUntilMillis = 0
	p.Inviter = ""
}

// hasLostAccess reports whether a person was removed, blocked or demoted while an invitation was on its way to the log.
func (c *Control) hasLostAccess(inviter string) bool {
	name, isPerson := strings.CutPrefix(inviter, PersonPrefix)
	_, blocked := c.blocks[inviter]
	return c.level >= levelInvitations && isPerson && (blocked || c.people[name].role != RoleOperator)
}

// indexInvitation keeps c.inviters in step with an account.
func (c *Control) indexInvitation(p *storage.Person) {
	if p.Invitation == [32]byte{} {
		delete(c.inviters, p.Name)
	} else {
		c.inviters[p.Name] = cmp.Or(p.Inviter, p.Creator)
	}
}

// endInvitations ends the open invitations of a principal that loses access, because it has seen their secrets.
func (c *Control) endInvitations(inviter, by string) {
	if c.level < levelInvitations {
		return
	}
	var names []string
	for name, principal := range c.inviters {
		if principal == inviter {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		p, exists := c.readPerson(name)
		if !exists {
			continue
		}
		c.audit.recordAct(audit.Act{
			Principal: by, Kind: audit.AccountSet, Subject: PersonPrefix + name, Detail: "invitation=ended",
		})
		clearInvitation(&p)
		c.putPerson(p)
	}
}
