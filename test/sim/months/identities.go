package months

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	ownerReplaced = declare("lost identity of an owner replaced")
	orgReplaced   = declare("organisation key replaced")
)

// A service sends to all mailboxes, and may own some.
type service struct {
	*world.Identity
	key        *lifetimes.Key
	former     []*lifetimes.Key
	next       *lifetimes.Key // of a prepared rekey
	passedOver int            // prepared keys that were never used, but are steps of its lineage
	lostKeys   []string       // the files of those that it has lost

	earlier *file // from before its last new key
	stolen  *file
	program *program

	// The remaining fields are those of an owner.
	receipts  *mailbox
	jobs      *mailbox // has the worker of its program
	quota     int
	untitled  bool
	withdrawn time.Time // when it became untitled
}

func (s *service) keys() []*lifetimes.Key { return append(slices.Clone(s.former), s.key) }

// mayRekey reports whether partners could follow a further change of the service's key.
func (s *service) mayRekey() bool {
	steps := len(s.former) + s.passedOver
	if s.next != nil {
		steps++
	}
	return steps < world.MaxRekeys
}

// noteNewKey records the key that is in the directory of s.
func (r *run) noteNewKey(s *service) {
	if s.key != nil {
		s.key.ReplacedAt = time.Now()
		s.former = s.keys()
	}
	_, public, _, err := client.PublicIdentity(filepath.Join(s.Dir, "identity.key"))
	r.must("read the key of "+s.Name, err)
	s.key = &lifetimes.Key{Name: s.Name, Public: public}
	if s.next != nil && s.next.Public == public {
		s.key = s.next
	} else if s.next != nil {
		s.passedOver++
	}
	s.next = nil
}

func (r *run) caDir() string { return tree.CADir(r.world.Dir) }

// addSender creates a service. If lifetime is not 0, its certificate and its signed name are temporary.
func (r *run) addSender(name string, lifetime time.Duration) *service {
	r.world.Logf("create %s with the lifetime %v", name, lifetime)
	id, err := r.world.NewTemporaryIdentity(name, pki.Service, lifetime)
	if err != nil {
		panic(err) // The disk of the identities never fails.
	}
	s := &service{Identity: id}
	r.noteNewKey(s)
	if lifetime > 0 {
		s.key.Expires = time.Now().Add(lifetime)
	}
	r.must("grant "+name, r.world.Grant(r.ctx, name, "send,stat", ">"))
	r.senders = append(r.senders, s)
	return s
}

func (r *run) addOwner(name string) {
	s := r.addSender(name, 0)
	r.grantTitle(s)
	settings := pick(r, lifetimes.Settings{}, lifetimes.Settings{TTL: 60 * day, ShortKeys: true},
		lifetimes.Settings{TTL: 200 * day, ExtendedKeys: true})
	s.receipts = r.createMailbox(s, name+".receipts", settings, client.OpensSetting(client.OpensReceipts))
	s.jobs = r.createMailbox(s, name+".jobs", lifetimes.Settings{})
	r.owners = append(r.owners, s)
}

func (r *run) addTemporarySender() {
	s := r.addSender(r.newName("job"), pick(r, time.Hour, 3*day, 30*day))
	r.sendFrom(s, pick(r, r.mailboxes...), host{})
}

// anySender returns a service that can connect.
func (r *run) anySender() *service {
	return pick(r, slices.DeleteFunc(slices.Clone(r.senders), func(s *service) bool {
		return !s.key.Expires.IsZero() && !r.Before(s.key.Expires)
	})...)
}

// anyLasting returns a service whose name is renewed.
func (r *run) anyLasting() *service {
	return pick(r, slices.DeleteFunc(slices.Clone(r.senders), func(s *service) bool {
		return !s.key.Expires.IsZero()
	})...)
}

// dismissSender blocks a service without mailboxes, and mostly erases its metadata too. A new one takes its place.
func (r *run) dismissSender() {
	s, erase := pick(r, r.senders[len(r.owners):]...), r.chance(70)
	r.world.Logf("block %s, erase=%v", s.Name, erase)
	s.stopProgram()
	_, _, err := r.admin().Block(r.ctx, s.Name)
	if r.must("block "+s.Name, err) && erase {
		r.must("erase "+s.Name, r.admin().ForgetCertificates(r.ctx, s.Name))
	}
	for _, k := range s.keys() {
		k.Retired, k.Erased = true, erase
	}
	r.senders = slices.DeleteFunc(r.senders, func(other *service) bool { return other == s })
	r.addSender(r.newName("sam"), 0)
}

// loseIdentity deletes all files of a service, and runs "sealmq id new --replace".
func (r *run) loseIdentity() {
	s := r.anyLasting()
	r.changeKey(s, func() { r.replaceIdentity(s) })
}

func (r *run) replaceIdentity(s *service) {
	r.mislayKey(s)
	r.world.Logf("replace the lost identity of %s", s.Name)
	r.settle() // The dates of certificates are whole seconds.
	if !r.must("replace "+s.Name, r.replaceFiles(s)) {
		return
	}
	r.noteNewKey(s)
	s.noteRevocation()
	r.forgetReceiptsOf(s)
	r.runAs(s, host{}, func(c *client.Client) {
		_, err := c.ReclaimMailboxes(r.ctx)
		if !r.must("reclaim the mailboxes of "+s.Name, err) || s.receipts == nil {
			return
		}
		for _, b := range r.allMailboxesOf(s) {
			b.LoseKeys()
		}
		r.repeatSettings(c, s)
		r.world.Count(ownerReplaced)
	})
	r.settle()
}

// repeatSettings signs the settings of an owner's mailboxes again, after it has taken them from an unrelated key.
func (r *run) repeatSettings(c *client.Client, s *service) {
	for _, b := range r.allMailboxesOf(s) {
		_, err := c.SetMailbox(r.ctx, b.Name, encodeSettings(b.Settings)...)
		r.must("repeat the settings of "+b.Name, err)
	}
}

// mislayKey leaves a copy of the present key where [run.findLostKeys] finds it.
func (r *run) mislayKey(s *service) {
	path := filepath.Join(r.world.Scratch, r.newName("lost"))
	key, err := files.ReadFile(filepath.Join(s.Dir, "identity.key"))
	r.must("copy the key of "+s.Name, errors.Join(err, files.WriteFile(path, key, 0o600)))
	s.lostKeys = append(s.lostKeys, path)
}

// findLostKeys is "sealmq mailbox reclaim --former-key". Afterwards the waiting mail must open on every host.
func (r *run) findLostKeys() {
	for _, s := range r.owners {
		if len(s.lostKeys) == 0 {
			continue
		}
		r.world.Logf("%s finds %d lost keys", s.Name, len(s.lostKeys))
		r.runAs(s, host{formerKeys: s.lostKeys}, func(c *client.Client) {
			_, err := c.ReclaimMailboxes(r.ctx)
			r.must("reclaim the mailboxes of "+s.Name, err)
		})
		s.lostKeys = nil
		for _, b := range r.mailboxesOf(s) {
			b.RecoverKeys()
			r.peekAt(b, r.anyHost())
		}
	}
}

func (r *run) replaceFiles(s *service) error {
	before, unlisted := ca.IssuedFor(r.caDir(), pki.Service, s.Name)
	key, err := envelope.NewIdentity(s.Name)
	if err = errors.Join(unlisted, err); err != nil {
		return err
	}
	replacement := pki.Replacement{Key: key.PublicKey(), Millis: time.Now().UnixMilli()}
	return errors.Join(
		files.RemoveAll(s.Dir),
		files.MkdirAll(filepath.Join(s.Dir, "keyring"), 0o700),
		client.WriteIdentity(filepath.Join(s.Dir, "identity.key"), key),
		ca.IssueReplacing(r.caDir(), s.Dir, s.Name, pki.Service, 0, replacement),
		before.Retire(r.caDir()),
	)
}

// replaceOrganisationKey is "sealmq org init --replace". Temporary certificates can follow only one replacement.
func (r *run) replaceOrganisationKey() {
	if r.orgReplaced {
		return
	}
	r.orgReplaced = true
	r.world.Logf("replace the organisation's key")
	_, err := ca.ReplaceOrganisationKey(r.caDir(), false, false)
	if r.must("replace the organisation's key", err) {
		r.renew()
		r.world.Count(orgReplaced)
	}
}

// renew is "sealmq renew".
func (r *run) renew() {
	command := renewal.Renewal{
		CA: r.caDir(), Timeout: time.Minute, Say: r.world.Logf,
		LoadContext: func() (*client.Context, error) { return client.LoadContext(tree.ContextFile(r.world.Dir)) },
	}
	report, err := command.Run(r.ctx, nil)
	if err == nil && r.signReplacedKeys(report.Failed) {
		r.renew()
		return
	}
	if err == nil && len(report.Failed) > 0 {
		err = fmt.Errorf("%s: %w", report.Failed[0].Name, report.Failed[0].Err)
	}
	r.must("renew the certificates", err)
}

// signReplacedKeys signs the new key of each service whose former key a renewal has refused to extend, as its error
// advises. It reports whether it has signed one.
func (r *run) signReplacedKeys(failed []renewal.Failure) (signed bool) {
	for _, f := range failed {
		replaced, is := errors.AsType[*renewal.ReplacedError](f.Err)
		for _, s := range r.senders {
			if is && s.Name == replaced.Signed.Subject {
				r.signKey(s)
				signed = true
			}
		}
	}
	return signed
}

func (r *run) grantTitle(s *service) {
	r.world.Logf("sign the title of %s", s.Name)
	r.must("sign a title", r.world.Grant(r.ctx, s.Name, "manage", s.Name+".>"))
	s.untitled = false
}

// withdrawTitle is "sealmq org withdraw". If a title is withdrawn already, it signs that one again instead.
func (r *run) withdrawTitle() {
	if i := slices.IndexFunc(r.owners, func(s *service) bool { return s.untitled }); i >= 0 {
		r.grantTitle(r.owners[i])
		return
	}
	i := r.rng.IntN(len(r.owners))
	s, partner := r.owners[i], r.owners[(i+1)%len(r.owners)]
	r.earnReceipts(s, partner)
	r.world.Logf("withdraw the title of %s", s.Name)
	signer, err := ca.OpenOrganisation(r.caDir())
	if !r.must("open the organisation", err) {
		return
	}
	title, err := signer.Registered(&org.Statement{Kind: org.Title, Subject: s.Name, Resource: s.Name + ".>"})
	if r.must("read a title", err) {
		r.must("withdraw a title", r.admin().WithdrawTitles(r.ctx, ca.Encode(title)))
		r.must("remove a title from the register", signer.Remove(title))
		s.untitled, s.withdrawn = true, time.Now()
		r.collectReceiptsOf(partner)
	}
}
