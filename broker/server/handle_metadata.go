package server

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/metadata"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// maxDetails limits the records of one kind that a reply describes, except for mailboxes, which fill a page.
const maxDetails = 100

// deletedListed is how long a deleted mailbox is listed. By then, daily backups have dropped its secret.
const deletedListed = 8 * 24 * time.Hour

// handleMetadataGet lists what a group holds about a principal. Every principal may ask about itself.
func handleMetadataGet(r *request, m *wire.MetadataGet) (wire.Message, error) {
	g, err := r.server.group(m.Group)
	if err != nil {
		return nil, err
	}
	r.group = g
	err = cmp.Or(g.MustLead(), r.mayInspectOrIsSelf(m.Principal),
		checkPrincipalName(m.Principal))
	if err != nil {
		return nil, err
	}
	return r.runListing([]Group{g}, func(step func() error) (wire.Message, error) {
		s := &metadataSearch{server: r.server, MetadataGet: m, step: step}
		if mail, ok := g.(*mailGroup); ok {
			return &s.reply, s.searchMailGroup(mail)
		}
		return &s.reply, s.searchControlGroup()
	})
}

// metadataSearch collects what one group holds about a principal.
type metadataSearch struct {
	*wire.MetadataGet
	server *Server
	step   func() error
	reply  wire.MetadataReply
}

// itemOfKind returns the reply's item for a kind of record, and adds the item if it is missing.
func (s *metadataSearch) itemOfKind(kind string) *wire.MetadataItem {
	i := slices.IndexFunc(s.reply.Items, func(it wire.MetadataItem) bool { return it.Kind == kind })
	if i < 0 {
		i = len(s.reply.Items)
		s.reply.Items = append(s.reply.Items, wire.MetadataItem{Kind: kind})
	}
	return &s.reply.Items[i]
}

// addRecord adds a record. Its time may be 0. If there are many records, the reply describes those that were added
// last.
func (s *metadataSearch) addRecord(kind string, millis int64, format string, args ...any) {
	it, most := s.itemOfKind(kind), maxDetails
	it.Count++
	if millis != 0 {
		it.FirstMillis, it.LastMillis = min(cmp.Or(it.FirstMillis, millis), millis), max(it.LastMillis, millis)
	}
	if kind == metadata.Mailboxes {
		most = wire.PageItems
	}
	it.Details = append(it.Details[max(len(it.Details)+1-most, 0):], printable(fmt.Sprintf(format, args...)))
}

// addCount adds n records of a kind to the reply, without details.
func (s *metadataSearch) addCount(kind string, n uint64) {
	if n > 0 {
		s.itemOfKind(kind).Count += n
	}
}

// searchMailGroup adds the principal's mailboxes in a group to the reply. Unless the request is brief, it also adds its
// sessions, message ids, leases and access records.
func (s *metadataSearch) searchMailGroup(g *mailGroup) error {
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	if err := s.addMailboxes(rows); err != nil || s.Brief {
		return err
	}
	found, err := rows.Mentions(s.Principal, s.step)
	s.addCount(metadata.Sessions, found.Sessions)
	s.addCount(metadata.MessageIDs, found.MessageIDs)
	s.addCount(metadata.Leases, found.Leases)
	s.addCount(metadata.Other, found.Other)
	head, unread := rows.AuditHead()
	return cmp.Or(err, unread, s.addAuditEvents(metadata.AccessRecords, rows, head))
}

// addMailboxes adds the mailboxes that the principal owns to the reply.
func (s *metadataSearch) addMailboxes(rows storage.Reader) (err error) {
	owned, err := rows.Names(storage.OwnedBy(s.Principal))
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, owned.Close()) }()
	for name := owned.Seek(""); name != "" && err == nil; name = owned.Next() {
		s.addRecord(metadata.Mailboxes, 0, "%s", name)
		err = s.step()
	}
	return err
}

// addAuditEvents adds the events of a chain that the principal has caused, or that are about it.
func (s *metadataSearch) addAuditEvents(kind string, rows storage.Reader, head storage.AuditHead) error {
	return rows.AuditEvents(head.Dropped+1, head.Last, func(event []byte) error {
		e, err := audit.Parse(event)
		if err == nil && (e.Principal == s.Principal || e.Subject == s.Principal) {
			words := []string{formatUnixMillis(e.TimeMillis), e.Principal, e.Kind, e.Subject, e.Detail}
			s.addRecord(kind, e.TimeMillis, "%s", strings.Join(strings.Fields(strings.Join(words, " ")), " "))
			if e.Kind == audit.MailboxDelete && s.server.node.NowMillis()-e.TimeMillis < deletedListed.Milliseconds() {
				s.addRecord(metadata.DeletedMailboxes, e.TimeMillis, "deleted at %s, %s",
					formatUnixMillis(e.TimeMillis), e.Detail)
			}
		}
		return cmp.Or(err, s.step())
	})
}

// searchControlGroup adds the principal's permissions, certificates, statements and accounts to the reply. Unless the
// request is brief, it also adds its ledger entries and audit events.
func (s *metadataSearch) searchControlGroup() error {
	control := s.server.control
	s.addPermissions(control.Grants())
	for _, c := range s.server.names.Certificates.ListOf(s.Principal) {
		s.addRecord(metadata.Certificates, c.IssuedMillis, "issued at %s, valid until %s",
			formatUnixMillis(c.IssuedMillis),
			formatUnixMillis(c.UntilMillis))
	}
	current, past, err := s.server.names.Statements.ListAbout(s.Principal)
	s.addStatements(metadata.Statements, current)
	s.addStatements(metadata.PastStatements, past)
	err = cmp.Or(err, s.addWithdrawals(control.Rows()), s.addAccounts(control.Rows()))
	if err != nil || s.Brief {
		return err
	}
	allowances, err := control.Rows().AuditAccounts()
	if _, ok := allowances[s.Principal]; ok {
		s.addCount(metadata.Allowance, 1)
	}
	head := control.Audit().AuditHead
	return cmp.Or(err, s.addLedgerEntries(control.Rows()), s.addAuditEvents(metadata.AuditEvents, control.Rows(), head))
}

// addPermissions adds the grants, blocks, revoked keys, address rules and quota that concern the principal, or that it
// has made, to the reply.
func (s *metadataSearch) addPermissions(grants *machine.Grants) {
	for g := range grants.List("", [8]byte{}) {
		if g.Subject == s.Principal {
			s.addRecord(metadata.Grants, 0, "%x: %s on %s", g.ID, wire.Actions(g.Actions), g.Resource)
		} else if g.Grantor == s.Principal {
			s.addRecord(metadata.Changes, 0, "grant %x", g.ID)
		}
	}
	for b := range grants.Blocks() {
		if b.Subject == s.Principal {
			s.addRecord(metadata.Block, b.CreatedMillis, "by %s, of certificates before %s", b.Blocker,
				formatUnixMillis(b.BeforeMillis))
		} else if b.Blocker == s.Principal {
			s.addRecord(metadata.Changes, b.CreatedMillis, "block of %s", b.Subject)
		}
	}
	for _, v := range grants.Revoked()[s.Principal] {
		s.addRecord(metadata.RevokedKeys, v.TimeMillis, "%s key %x", v.Kind, v.Key)
	}
	for _, rule := range grants.Addresses().Sorted() {
		if rule.Subject == s.Principal {
			s.addRecord(metadata.AddressRule, rule.ChangedMillis, "%s", strings.Join(rangeTexts(rule.Ranges), ", "))
		} else if rule.Changer == s.Principal {
			s.addRecord(metadata.Changes, rule.ChangedMillis, "address rule of %s", rule.Subject)
		}
	}
	if quota := grants.Quotas()[s.Principal]; quota > 0 {
		s.addRecord(metadata.Quota, 0, "%d bytes", quota)
	}
}

// addStatements adds signed statements to the reply, as records of a kind.
func (s *metadataSearch) addStatements(kind string, all []*org.Statement) {
	for _, signed := range all {
		what := fmt.Sprintf("identity key %x", signed.Key)
		if signed.Kind == org.Title {
			what = "title for " + signed.Resource
		}
		s.addRecord(kind, signed.Issued.UnixMilli(), "%s, valid until %s", what,
			formatUnixMillis(signed.CoversUntil().UnixMilli()))
	}
}

// addWithdrawals adds the number of withdrawals about the principal to the reply.
func (s *metadataSearch) addWithdrawals(rows storage.Reader) error {
	all, err := rows.Withdrawals(s.Principal, "")
	s.addCount(metadata.Withdrawals, uint64(len(all)))
	return err
}

// addAccounts adds the principal's own account or issuer record to the reply, and the accounts that it has created or
// invited.
func (s *metadataSearch) addAccounts(rows storage.Reader) error {
	issuers, err := rows.Issuers()
	for _, i := range issuers {
		if i.Principal == s.Principal {
			s.addRecord(metadata.Issuer, 0, "%s", i.URL)
		}
	}
	if err != nil || machine.IsService(s.Principal) {
		return err
	}
	return rows.People("", func(p *storage.Person) error {
		if machine.PersonPrefix+p.Name == s.Principal {
			s.addRecord(metadata.Account, p.CreatedMillis,
				"%s, created by %s; %d bytes of sealed credentials and sign-ins",
				machine.Role(p.Role), p.Creator, len(p.Sealed))
			s.itemOfKind(metadata.Account).LastMillis = max(p.CreatedMillis, p.SignedInMillis)
		} else if p.Creator == s.Principal {
			s.addRecord(metadata.Changes, p.CreatedMillis, "account of %s", p.Name)
		} else if p.Inviter == s.Principal {
			s.addRecord(metadata.Changes, p.InvitedUntilMillis-machine.InvitationMillis, "invitation of %s", p.Name)
		}
		return s.step()
	})
}

var ledgerTexts = map[storage.LedgerKind]string{
	storage.LedgerErasure: "erasure of a mailbox", storage.LedgerGrant: "removal of a grant",
	storage.LedgerBlock: "block", storage.LedgerAddresses: "address rule", storage.LedgerPerson: "change of an account",
	storage.LedgerWithdrawal: "withdrawal of a title", storage.LedgerRecording: "change of an audit setting",
	storage.LedgerRevocation: "revocation of a key",
}

// addLedgerEntries adds the ledger entries that the principal has caused, or that are about it, to the reply.
func (s *metadataSearch) addLedgerEntries(rows storage.Reader) error {
	return rows.Ledger(1, func(e *storage.LedgerEntry) error {
		subject := e.Subject
		if e.Kind == storage.LedgerPerson {
			subject = machine.PersonPrefix + subject
		}
		if e.Principal == s.Principal || subject == s.Principal {
			s.addRecord(metadata.Ledger, e.TimeMillis, "%s %s by %s", formatUnixMillis(e.TimeMillis),
				ledgerTexts[e.Kind], e.Principal)
		}
		return s.step()
	})
}

// handleMetadataErase makes the control group forget a principal, and keeps its statements as past statements. It
// admits only operators. A certificate that is forgotten gets no warning and no renewal.
func handleMetadataErase(r *request, m *wire.MetadataErase) (wire.Message, error) {
	if err := mayAdministerLeader(r); err != nil {
		return nil, err
	}
	if !r.isOperator() {
		return nil, notOperator("only an operator can erase metadata")
	}
	if err := checkPrincipalName(m.Principal); err != nil {
		return nil, err
	}
	command := machine.Forget{Principal: r.principal, Subject: m.Principal}
	for key := range r.server.names.Certificates.ListOf(m.Principal) {
		command.Certificates = append(command.Certificates, key)
	}
	return r.runJob(r.account.listings, func() (wire.Message, error) {
		if err := r.catchUp([]Group{r.server.control}); err != nil {
			return nil, err
		}
		archive, err := r.server.names.Statements.PrepareArchive(command.Subject)
		if err != nil {
			return nil, err
		}
		if err := commitStatements(r.server.control, archive); err != nil {
			return nil, err
		}
		done := make(awaited, 1)
		forget := node.NewCommand(command.Append, done)
		return &wire.Done{}, done.wait(r.proposeIf(r.mayAdminister, r.server.control, forget))
	})
}
