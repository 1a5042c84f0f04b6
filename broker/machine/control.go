package machine

import (
	"sync/atomic"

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
	revoked   Revocations               // likewise
	people    map[string]personRights   // likewise; by name
	unwritten map[string]storage.Person // the accounts that have changed since the last write
	inviters  map[string]string         // who has made each open invitation, by the name of its account

	certificates map[[16]byte]storage.Certificate // by the hash of their key
	renewed      bool                             // a certificate was put since the last write
	renewals     atomic.Pointer[Renewals]

	backups storage.Backups
	ledger  storage.Ledger
	shown   atomic.Pointer[Backups]

	layout      *storage.Layout
	shownLayout atomic.Pointer[storage.Layout]

	audit auditLog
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
	revoked, err := b.reader.Revocations()
	if err != nil {
		return nil, err
	}
	c.revoked = IndexRevocations(revoked)
	err = c.readPeople()
	c.publishGrants()
	return c, err
}

// publishGrants shows other goroutines the current grants, blocks, address rules, quotas, people and revocations.
func (c *Control) publishGrants() {
	c.compiled.Store(&Grants{c.inState.Index, c.grants, c.blocks, c.addresses, c.quotas, c.people, c.revoked})
}

// Apply applies consecutive entries. See [Mail.Apply].
func (c *Control) Apply(entries []Entry, config *Applied, outcomes bool) ([][]Outcome, error) {
	return c.run(entries, config, outcomes, c)
}

// Grants returns the grants after the last applied entry. Keep the result to make several decisions against the same
// grants, and compare versions to detect a change.
func (c *Control) Grants() *Grants { return c.compiled.Load() }

// applyCommand decodes a command and runs its handler. It refuses a kind that the control group has no handler for.
func (c *Control) applyCommand(kind Kind, r *codec.Reader, o *Outcome) {
	c.beginAudit()
	apply := commandTable[kind].control
	if apply == nil {
		o.Code = CodeUnsupported
		return
	}
	if cmd, ok := c.readCommand(kind, r, o); ok {
		apply(c, cmd, o)
	}
}

func (c *Control) prefetchCommands([]byte, int, int) {}

func (c *Control) afterTimeAdvanced(from int64) { c.audit.afterTimeAdvanced(from) }

func (c *Control) mayDeferWrite() bool { return false }

func (c *Control) writeRows() { c.audit.writeHead() }

// afterWrite shows other goroutines the control state that was just committed, and forgets the pending accounts.
func (c *Control) afterWrite() {
	clear(c.unwritten)
	c.audit.publishState()
	c.publishBackups()
	c.shownLayout.Store(c.layout)
	if c.changed {
		c.changed = false
		c.publishGrants()
	}
	if c.renewed {
		c.renewed = false
		c.publishRenewals()
	}
}
