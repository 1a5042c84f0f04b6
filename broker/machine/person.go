package machine

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"maps"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// PersonAction is what a [PersonPut] does.
type PersonAction uint8

// The actions. All but the last have the same numbers in the protocol.
const (
	PersonAdd    PersonAction = 1 // create the account with ID, Role and Invitation
	PersonSet    PersonAction = 2 // change its role
	PersonReset  PersonAction = 3 // delete its credentials, and give it a new ID and Invitation
	PersonRemove PersonAction = 4
	// PersonRevoke repeats an entry of the ledger during a restore. ID, Version and Role are those of the entry. It
	// removes the account if Role is RoleNone. Otherwise the account loses its credentials and its invitation.
	PersonRevoke PersonAction = 5
)

// PersonPut is an operator's change of an account. A repeated PersonAdd or PersonReset has no effect.
type PersonPut struct {
	Principal  string // who changes the account
	Action     PersonAction
	Name       string
	ID         [8]byte
	Version    uint64
	Role       Role
	Invitation [32]byte
}

// Append appends the command to an entry.
func (c *PersonPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(append(appendPrincipal(begin(dst, KindPersonPut), c.Principal), byte(c.Action)), c.Name)
	dst = append(codec.AppendUvarint(append(dst, c.ID[:]...), c.Version), byte(c.Role))
	return frame(append(dst, c.Invitation[:]...), start)
}

func (c *PersonPut) decode(r *codec.Reader, n *names) {
	*c = PersonPut{
		n.read(r), PersonAction(r.U8()), string(r.Bytes8()), r.Array8(), r.Uvarint(), Role(r.U8()), r.Array32(),
	}
	if c.Name == "" || c.Action < PersonAdd || c.Action > PersonRevoke || c.Role > RoleOperator ||
		c.Action <= PersonSet && c.Role == RoleNone {
		r.Fail(errRange)
	}
}

// changePerson adds, removes, resets or revokes a person's account, or changes its role. It refuses to add an existing
// account or to exceed MaxPeople, and to change a missing one. Additions, resets and changes of role also need audit
// allowance.
func (c *Control) changePerson(cmd *PersonPut, o *Outcome) {
	p, exists := c.readPerson(cmd.Name)
	act := audit.Act{Principal: cmd.Principal, Subject: PersonPrefix + cmd.Name}
	switch {
	case cmd.Action == PersonRevoke:
		c.revokePerson(cmd, p, exists)
	case exists && p.ID == cmd.ID && (cmd.Action == PersonAdd || cmd.Action == PersonReset):
	case cmd.Action == PersonAdd && exists:
		o.Code = CodeExists
	case cmd.Action == PersonAdd && len(c.people) >= MaxPeople:
		o.Code = CodeFull
	case cmd.Action == PersonAdd:
		act.Kind = audit.AccountAdd
		act.Detail = "role=" + cmd.Role.String()
		if c.audit.admitAct(act, o) {
			p = storage.Person{Name: cmd.Name, Role: uint8(cmd.Role), Creator: cmd.Principal, CreatedMillis: c.now}
			c.invitePerson(p, cmd.ID, cmd.Invitation, cmd.Principal)
		}
	case !exists:
		o.Code = CodeNotFound
	case cmd.Action == PersonRemove:
		act.Kind = audit.AccountRemove
		c.audit.recordAct(act)
		c.recordAccessLoss(cmd.Principal, &p, RoleNone)
		c.removePerson(p.Name)
		c.endInvitations(act.Subject, cmd.Principal)
	case cmd.Action == PersonReset:
		act.Kind = audit.AccountReset
		if c.audit.admitAct(act, o) {
			c.recordAccessLoss(cmd.Principal, &p, Role(p.Role))
			c.endInvitations(act.Subject, cmd.Principal)
			c.invitePerson(p, cmd.ID, cmd.Invitation, cmd.Principal)
		}
	case cmd.Role != Role(p.Role):
		act.Kind = audit.AccountSet
		act.Detail = "role=" + cmd.Role.String()
		if !c.audit.admitAct(act, o) {
			return
		}
		if cmd.Role < Role(p.Role) {
			c.recordAccessLoss(cmd.Principal, &p, cmd.Role)
		}
		p.Role = uint8(cmd.Role)
		c.putPerson(p)
		if cmd.Role < RoleOperator {
			c.endInvitations(act.Subject, cmd.Principal)
		}
	}
}

// revokePerson repeats a loss of access after a restore, and enters it in the ledger. It removes the account if
// cmd.Role is RoleNone. Otherwise it deletes the credentials, and lowers the role to at most cmd.Role.
func (c *Control) revokePerson(cmd *PersonPut, p storage.Person, exists bool) {
	c.recordAccessLoss(cmd.Principal, &storage.Person{Name: cmd.Name, ID: cmd.ID, Version: cmd.Version}, cmd.Role)
	act := audit.Act{Principal: cmd.Principal, Subject: PersonPrefix + cmd.Name, Detail: "repeated by a restore"}
	switch {
	case !exists:
		return
	case cmd.Role == RoleNone:
		act.Kind = audit.AccountRemove
		c.removePerson(p.Name)
	default:
		act.Kind = audit.AccountReset
		p.Role = min(p.Role, uint8(cmd.Role))
		id := sha256.Sum256(codec.AppendU64(append(p.ID[:], cmd.ID[:]...), cmd.Version))
		c.invitePerson(p, [8]byte(id[:]), [32]byte{}, "")
	}
	c.audit.recordAct(act)
	c.endInvitations(act.Subject, cmd.Principal)
}

// recordAccessLoss notes in the ledger that an account is about to lose a credential or a role, and will then have
// role.
func (c *Control) recordAccessLoss(principal string, p *storage.Person, role Role) {
	c.appendToLedger(storage.LedgerEntry{
		Kind: storage.LedgerPerson, Principal: principal, Subject: p.Name, Person: p.ID, Version: p.Version,
		Role: uint8(role),
	})
}

// PersonEvent is the reason for a [PersonStore].
type PersonEvent uint8

// The events. They have the same numbers in the protocol.
const (
	EventNone              PersonEvent = 0 // nothing that the audit log records
	EventEnrol             PersonEvent = 1 // the invitation is exchanged for a first credential
	EventSignIn            PersonEvent = 2
	EventCredentialAdd     PersonEvent = 3
	EventCredentialRemove  PersonEvent = 4
	EventCredentialReplace PersonEvent = 5
)

var eventActs = [...]string{
	EventEnrol: audit.Enrol, EventSignIn: audit.SignIn, EventCredentialAdd: audit.CredentialAdd,
	EventCredentialRemove: audit.CredentialRemove, EventCredentialReplace: audit.CredentialReplace,
}

// PersonStore is an issuer's change of the sealed part of an account. It is a compare-and-set: the outcome is
// CodePrecondition unless the account has ID and Version. Only EventEnrol is possible until the person has enrolled,
// and only while the invitation is valid.
type PersonStore struct {
	Issuer  string
	Name    string
	ID      [8]byte
	Version uint64
	Event   PersonEvent
	Method  string // for the audit log
	Methods uint8
	Sealed  []byte
}

// Append appends the command to an entry.
func (c *PersonStore) Append(dst []byte) []byte {
	start := len(dst)
	dst = append(appendPrincipal(appendPrincipal(begin(dst, KindPersonStore), c.Issuer), c.Name), c.ID[:]...)
	dst = codec.AppendBytes8(append(codec.AppendUvarint(dst, c.Version), byte(c.Event)), []byte(c.Method))
	return frame(codec.AppendBytes(append(dst, c.Methods), c.Sealed), start)
}

func (c *PersonStore) decode(r *codec.Reader, n *names) {
	*c = PersonStore{
		n.read(r), string(r.Bytes8()), r.Array8(), r.Uvarint(), PersonEvent(r.U8()), string(r.Bytes8()), r.U8(),
		r.Bytes(storage.MaxSealedBytes),
	}
	if int(c.Event) >= len(eventActs) || len(c.Sealed) == 0 {
		r.Fail(errRange)
	}
}

// storeCredentials replaces a person's sealed credentials, and ends the invitation. It refuses if the account is
// missing or has changed, or an audited event finds no allowance. An enrolment needs an unexpired invitation and no
// credentials, and every other event needs credentials.
func (c *Control) storeCredentials(cmd *PersonStore, o *Outcome) {
	p, exists := c.readPerson(cmd.Name)
	enrols, principal := cmd.Event == EventEnrol, PersonPrefix+cmd.Name
	act := audit.Act{
		Principal: principal, Kind: eventActs[cmd.Event], Subject: cmd.Issuer, Detail: "method=" + cmd.Method,
	}
	switch {
	case !exists:
		o.Code = CodeNotFound
	case p.ID != cmd.ID, p.Version != cmd.Version, enrols && p.InvitedUntilMillis <= c.now, enrols != (p.Sealed == nil):
		o.Code = CodePrecondition
	case cmd.Event == EventNone || c.audit.admitAct(act, o):
		if enrols || cmd.Event >= EventCredentialRemove {
			c.recordAccessLoss(principal, &p, Role(p.Role))
		}
		if enrols || cmd.Event == EventSignIn {
			p.SignedInMillis = c.now
		}
		clearInvitation(&p)
		p.Methods = cmd.Methods
		p.Sealed = bytes.Clone(cmd.Sealed)
		c.putPerson(p)
	}
}

// readPerson reads an account, with the changes that are not written yet.
func (c *Control) readPerson(name string) (p storage.Person, exists bool) {
	_, exists = c.people[name]
	if !exists {
		return p, false
	}
	if p, changed := c.unwritten[name]; changed {
		return p, true
	}
	p, err := c.reader.Person(name)
	return p, !errors.Is(err, storage.ErrNotFound) && !c.recordError(err)
}

// putPerson writes an account as its next version, and updates the indexes of roles and invitations.
func (c *Control) putPerson(p storage.Person) {
	p.Version++
	c.unwritten[p.Name] = p
	c.batch.PutPerson(&p)
	c.indexInvitation(&p)
	if rights := (personRights{p.ID, Role(p.Role)}); c.people[p.Name] != rights {
		c.people = maps.Clone(c.people)
		c.changed = true
		c.people[p.Name] = rights
	}
}

func (c *Control) removePerson(name string) {
	c.people = maps.Clone(c.people)
	c.changed = true
	delete(c.people, name)
	delete(c.inviters, name)
	c.batch.DeletePerson(name)
}

// personRights is the part of an account that permissions depend on.
type personRights struct {
	id   [8]byte
	role Role
}

func (c *Control) readPeople() error {
	c.people = map[string]personRights{}
	c.unwritten = map[string]storage.Person{}
	c.inviters = map[string]string{}
	return c.reader.People("", func(p *storage.Person) error {
		c.indexInvitation(p)
		c.people[p.Name] = personRights{p.ID, Role(p.Role)}
		return nil
	})
}

// IssuerPut records where people sign in, so that invitations can be links.
type IssuerPut struct{ storage.Issuer }

// Append appends the command to an entry.
func (c *IssuerPut) Append(dst []byte) []byte {
	return frame(codec.AppendBytes8(appendPrincipal(begin(dst, KindIssuerPut), c.Principal), []byte(c.URL)), len(dst))
}

func (c *IssuerPut) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.URL = string(r.Bytes8())
	if c.Principal == "" || c.URL == "" {
		r.Fail(errRange)
	}
}

// putIssuer stores the row of an identity issuer, and audits that. It refuses if the audit allowance is used up.
func (c *Control) putIssuer(cmd *IssuerPut, o *Outcome) {
	if c.audit.admitAct(audit.Act{Principal: cmd.Principal, Kind: audit.IssuerSet, Detail: "url=" + cmd.URL}, o) {
		c.batch.PutIssuer(&cmd.Issuer)
	}
}
