package machine

import (
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// controlGroup is the number of the control group.
const controlGroup = 0

// Control is the state machine of the control group, which holds the permissions, accounts, certificates and nodes.
// Only one goroutine may call Apply. All other exported methods are safe to call from any goroutine, but OnChecksum
// must be called before the first Apply.
type Control struct {
	*base
	grants   grantIndex
	blocks   map[string]storage.Block // by subject; shared with compiled, so a change makes a copy
	changed  bool                     // since the last write
	compiled atomic.Pointer[Grants]

	addresses AddressRules
	quotas    Quotas                    // shared like blocks
	people    map[string]personRights   // likewise; by name
	unwritten map[string]storage.Person // the accounts that have changed since the last write

	certificates map[[16]byte]storage.Certificate // by the hash of their key
	renewed      bool                             // a certificate was put since the last write
	renewals     atomic.Pointer[Renewals]

	backups storage.Backups
	ledger  storage.Ledger
	shown   atomic.Pointer[Backups]

	layout      *storage.Layout
	shownLayout atomic.Pointer[storage.Layout]

	audit auditLog

	commands struct {
		grantAdd    GrantAdd
		grantRemove GrantRemove
		block       Block
		unblock     Unblock
		certificate CertificatePut
		tick        Tick
	}
}

// OpenControl loads the state machine of the control group from the stores.
func OpenControl(stores *storage.Stores) (*Control, error) {
	b, err := openBase(stores, controlGroup)
	if err != nil {
		return nil, err
	}
	grants, err := b.reader.Grants()
	if err != nil {
		return nil, err
	}
	blocks, err := b.reader.Blocks()
	if err != nil {
		return nil, err
	}
	c := &Control{
		base: b, grants: newGrantIndex(grants), blocks: map[string]storage.Block{},
		certificates: map[[16]byte]storage.Certificate{},
	}
	certificates, err := b.reader.Certificates()
	if err != nil {
		return nil, err
	}
	for _, row := range certificates {
		c.certificates[row.Key] = row
	}
	c.publishRenewals()
	if err := c.audit.open(&b.transaction); err != nil {
		return nil, err
	}
	if c.backups, err = b.reader.Backups(); err != nil {
		return nil, err
	}
	if c.ledger, err = b.reader.LedgerHead(); err != nil {
		return nil, err
	}
	c.publishBackups()
	layout, err := b.reader.Layout()
	if err != nil {
		return nil, err
	}
	c.layout = &layout
	c.shownLayout.Store(c.layout)
	for _, row := range blocks {
		c.blocks[row.Subject] = row
	}
	addresses, err := b.reader.AddressRules()
	if err != nil {
		return nil, err
	}
	c.addresses = newAddressRules(addresses)
	if c.quotas, err = b.reader.Quotas(); err != nil {
		return nil, err
	}
	err = c.readPeople()
	c.compile()
	return c, err
}

func (c *Control) compile() {
	c.compiled.Store(&Grants{c.inState.Index, c.grants, c.blocks, c.addresses, c.quotas, c.people})
}

// Apply applies consecutive entries. See [Mail.Apply].
func (c *Control) Apply(entries []Entry, config *Applied, outcomes bool) ([][]Outcome, error) {
	return c.run(entries, config, outcomes, c)
}

// Grants returns the grants after the last applied entry. Keep the result to make several decisions against the same
// grants, and compare versions to detect a change.
func (c *Control) Grants() *Grants { return c.compiled.Load() }

func (c *Control) command(kind Kind, r *codec.Reader, o *Outcome) {
	c.beginAudit()
	switch kind {
	case KindGrantAdd:
		if cmd := &c.commands.grantAdd; c.decode(cmd, r, o) {
			c.grantAdd(cmd, storage.GrantLimits{}, o)
		}
	case KindGrantLimited:
		if cmd := new(GrantLimited); c.decode(cmd, r, o) {
			c.grantLimited(cmd, o)
		}
	case KindGrantRemove:
		if cmd := &c.commands.grantRemove; c.decode(cmd, r, o) {
			c.grantRemove(cmd, o)
		}
	case KindBlock:
		if cmd := &c.commands.block; c.decode(cmd, r, o) {
			c.block(cmd, o)
		}
	case KindUnblock:
		if cmd := &c.commands.unblock; c.decode(cmd, r, o) {
			c.unblock(cmd, o)
		}
	case KindAddressPut:
		if cmd := new(AddressPut); c.decode(cmd, r, o) {
			c.addressPut(cmd, o)
		}
	case KindQuotaPut:
		if cmd := new(QuotaPut); c.decode(cmd, r, o) {
			c.quotaPut(cmd, o)
		}
	case KindPersonPut:
		if cmd := new(PersonPut); c.decode(cmd, r, o) {
			c.personPut(cmd, o)
		}
	case KindPersonStore:
		if cmd := new(PersonStore); c.decode(cmd, r, o) {
			c.personStore(cmd, o)
		}
	case KindIssuerPut:
		if cmd := new(IssuerPut); c.decode(cmd, r, o) {
			c.issuerPut(cmd, o)
		}
	case KindStatementPut:
		if cmd := new(StatementPut); c.decode(cmd, r, o) {
			c.statementPut(cmd)
		}
	case KindTitleWithdraw:
		if cmd := new(TitleWithdraw); c.decode(cmd, r, o) {
			c.withdrawTitle(cmd)
		}
	case KindForget:
		if cmd := new(Forget); c.decode(cmd, r, o) {
			c.forget(cmd, o)
		}
	case KindCertificatePut:
		if cmd := &c.commands.certificate; c.decode(cmd, r, o) {
			c.certificatePut(cmd, o)
		}
	case KindCertificateSeen:
		if cmd := new(CertificateSeen); c.decode(cmd, r, o) {
			c.certificateSeen(cmd, o)
		}
	case KindRetire:
		if cmd := new(Retire); c.decode(cmd, r, o) {
			c.retire(cmd, o)
		}
	case KindBackupsPut:
		if cmd := new(BackupsPut); c.decode(cmd, r, o) {
			c.backupsPut(cmd, o)
		}
	case KindLayoutPut:
		if cmd := new(LayoutPut); c.decode(cmd, r, o) {
			c.layoutPut(cmd, o)
		}
	case KindErase:
		if cmd := new(Erase); c.decode(cmd, r, o) {
			c.audit.record(cmd.act())
			c.erase(cmd)
		}
	case KindEraseNamed:
		if cmd := new(EraseNamed); c.decode(cmd, r, o) {
			c.eraseNamed(cmd, o)
		}
	case KindOpen:
		if cmd := new(Open); c.decode(cmd, r, o) && c.restored.Closed {
			c.audit.record(audit.Act{Principal: cmd.Principal, Kind: audit.BackupOpen})
			c.setClosed(false)
		}
	case KindAudit:
		if cmd := new(Audit); c.decode(cmd, r, o) {
			c.audit.apply(cmd, o)
		}
	case KindTick:
		c.decode(&c.commands.tick, r, o)
	default:
		o.Code = CodeUnsupported
	}
}

func (c *Control) prefetch([]byte, int, int) {}

func (c *Control) timeMoved(from int64) { c.audit.timeMoved(from) }

func (c *Control) mayHold() bool { return false }

func (c *Control) write() { c.audit.write() }

func (c *Control) written() {
	clear(c.unwritten)
	c.audit.publish()
	c.publishBackups()
	c.shownLayout.Store(c.layout)
	if c.changed {
		c.changed = false
		c.compile()
	}
	if c.renewed {
		c.renewed = false
		c.publishRenewals()
	}
}
