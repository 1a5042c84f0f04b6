package machine

import (
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Actions is a set of permissions.
type Actions uint32

const (
	ActionSend Actions = 1 << iota
	ActionReceive
	ActionAck
	ActionPeek
	ActionStat
	ActionManage
	ActionKeys
	ActionAdmin

	// AllActions contains every action that this build supports.
	AllActions = ActionAdmin<<1 - 1
)

// GrantAdd allows principals that match Subject to perform Actions on resources that match Resource. The leader
// generates the ID. The command is idempotent: if an identical grant exists, nothing changes and the outcome contains
// that grant's ID. A retry after an unknown outcome therefore cannot create a duplicate that would survive the removal
// of the first grant.
type GrantAdd struct {
	Principal string // who grants
	ID        [8]byte
	Subject   string
	Actions   Actions
	Resource  string
}

// Append appends the command to an entry.
func (c *GrantAdd) Append(dst []byte) []byte {
	return frame(c.appendFields(begin(dst, KindGrantAdd)), len(dst))
}

func (c *GrantAdd) appendFields(dst []byte) []byte {
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.ID[:]...)
	dst = codec.AppendBytes8(dst, []byte(c.Subject))
	dst = codec.AppendU32(dst, uint32(c.Actions))
	return codec.AppendBytes8(dst, []byte(c.Resource))
}

func (c *GrantAdd) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.ID = r.Array8()
	c.Subject = string(r.Bytes8())
	c.Actions = Actions(r.U32())
	c.Resource = string(r.Bytes8())
	switch {
	case c.Actions&^AllActions != 0:
		r.Fail(errUnsupported)
	case c.Actions == 0, CheckPattern(c.Subject) != nil, CheckPattern(c.Resource) != nil:
		r.Fail(errRange)
	}
}

// GrantRemove removes a grant.
type GrantRemove struct {
	Principal string // who removes it
	ID        [8]byte
}

// Append appends the command to an entry.
func (c *GrantRemove) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindGrantRemove)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.ID[:]...)
	return frame(dst, start)
}

func (c *GrantRemove) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.ID = r.Array8()
}

func (c *Control) addGrant(cmd *GrantAdd, o *Outcome) { c.ensureGrant(cmd, storage.GrantLimits{}, o) }

func (c *Control) ensureGrant(cmd *GrantAdd, limits storage.GrantLimits, o *Outcome) {
	row := storage.Grant{
		ID: cmd.ID, Subject: cmd.Subject, Resource: cmd.Resource, Grantor: cmd.Principal,
		Actions: uint32(cmd.Actions), CreatedMillis: c.now, Limits: limits,
	}
	if same := c.grants.Same(cmd); same != nil {
		o.Grant = same.ID
		return
	}
	if c.grants.ByID(cmd.ID) != nil {
		o.Code = CodeExists
		return
	}
	o.Grant = cmd.ID
	if c.grants.count >= MaxGrants {
		o.Code = CodeFull
		return
	}
	if c.audit.admitAct(grantAct(cmd.Principal, audit.GrantAdd, &row), o) {
		c.putGrant(row)
	}
}

func (c *Control) putGrant(row storage.Grant) {
	c.grants.add(row)
	c.changed = true
	c.batch.PutGrant(&row)
}

func (c *Control) removeGrant(cmd *GrantRemove, o *Outcome) {
	row := c.grants.ByID(cmd.ID)
	if row == nil {
		o.Code = CodeNotFound
		return
	}
	c.audit.recordAct(grantAct(cmd.Principal, audit.GrantRemove, row))
	c.grants.remove(*row)
	c.changed = true
	c.batch.DeleteGrant(cmd.ID)
	c.appendToLedger(storage.LedgerEntry{Kind: storage.LedgerGrant, Principal: cmd.Principal, Grant: cmd.ID})
}
