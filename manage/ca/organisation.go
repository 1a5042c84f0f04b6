package ca

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// The files of an organisation, beside the CAs.
const (
	orgKeyFile     = "org.key"
	orgNextKeyFile = "org-next.key" // exists only while the key is being replaced
	orgPublicFile  = "org.pem"
	signedNames    = "signed/names"
	signedTitles   = "signed/titles"
	withdrawnNames = "signed/withdrawn" // Certificates still have these, and their renewals must not bring them back.

	orgBlock, statementBlock = "SEALMQ ORGANISATION", "SEALMQ STATEMENT"
)

// ErrNoOrgKey means that a directory has an organisation, but not its private key.
var ErrNoOrgKey = errors.New("the organisation's private key, " + orgKeyFile + ", is not in the directory")

// ErrNoOrgRules means that a directory has the key or the register of an organisation, but not its public file.
var ErrNoOrgRules = errors.New(orgPublicFile + " is missing. " + CopyOrganisation)

// ErrReplacedBefore means that a key is the successor of another, and some clients may know only that one.
var ErrReplacedBefore = errors.New("the organisation's key has been replaced before, and clients can follow only " +
	"one replacement")

// Organisation is the key that signs names and titles, with the register of what it has signed. Renewals go by the
// register. What a name's key is, and what it may own, is never taken from the cluster.
type Organisation struct {
	Signer   org.Signer
	Enforced time.Time // zero while clients accept unsigned names

	dir     string
	key     crypto.Signer // nil if it is kept elsewhere
	parents []string      // the subjects of the titles for wire.OwnName; nil until they are read
	others  []org.Signer  // whose statements also count, while the key is being replaced

	titleCounts map[string]int // the register's titles by shelf; nil until they are read
}

// CreateOrganisation is [KeyChoice.CreateOrganisation] with the key in a file.
func CreateOrganisation(dir string) (*Organisation, error) {
	return KeyChoice{}.CreateOrganisation(dir)
}

// CreateOrganisation creates an organisation in a directory. If the directory has a key, it uses that.
func (c KeyChoice) CreateOrganisation(dir string) (*Organisation, error) {
	o := &Organisation{dir: dir}
	signed, err := o.Statements()
	if err != nil {
		return nil, err
	}
	if _, err := files.Stat(filepath.Join(dir, orgKeyFile)); err != nil && len(signed) > 0 {
		o.Signer = signed[0].Signer // The key is elsewhere.
		for _, s := range signed {
			if s.Signer.SpeaksFor(o.Signer.Key) {
				o.Signer = s.Signer
			}
		}
		if slices.ContainsFunc(signed, func(s *org.Statement) bool { return !o.Signer.SpeaksFor(s.Signer.Key) }) {
			return nil, &pki.FileError{Path: dir, Reason: "has statements of several organisations. Copy " +
				orgPublicFile + " from where the organisation's key is"}
		}
		return o, o.savePublicFile()
	}
	path := filepath.Join(dir, orgKeyFile)
	key, isNew, err := c.obtainOrgKey(path)
	if err == nil && isNew {
		err = cmp.Or(durable.MkdirAll(dir, 0o700), pki.CreateKeyFile(path, key))
	}
	if err != nil {
		return nil, err
	}
	o.key, o.Signer.Key = key, publicOf(key)
	if i := slices.IndexFunc(signed, func(s *org.Statement) bool { return s.Signer.Key == o.Signer.Key }); i >= 0 {
		o.Signer = signed[i].Signer // with its endorsement
	}
	return o, o.savePublicFile()
}

// KeepEnforcing enforces names if a certificate of the organisation does. The public file may be an older copy.
func (o *Organisation) KeepEnforcing(certificates *Register) error {
	if o == nil || !o.Enforced.IsZero() {
		return nil
	}
	for _, c := range certificates.All() {
		m, _ := org.MembershipOf(c.X509())
		issuedHere := c.Copy != "" && !c.Found && !c.Retired // It may name a key that was lost since.
		if m != nil && !m.Enforced.IsZero() && (issuedHere || o.Signer.SpeaksFor(m.Signer.Key)) {
			o.Enforced = m.Enforced
			return o.savePublicFile()
		}
	}
	return nil
}

// OpenOrganisation returns the organisation in a directory, or nil if there is none.
func OpenOrganisation(dir string) (*Organisation, error) {
	o, err := openOrganisation(dir)
	if o != nil && o.key != nil && publicOf(o.key) != o.Signer.Key {
		return nil, &pki.FileError{Path: filepath.Join(dir, orgKeyFile), Reason: "does not match " + orgPublicFile +
			". " + adviseOnMismatch(dir)}
	}
	return o, err
}

// openOrganisation is like [OpenOrganisation], but does not check that the private key matches the public file.
func openOrganisation(dir string) (*Organisation, error) {
	path := filepath.Join(dir, orgPublicFile)
	b, err := pki.ReadBlock(path, orgBlock)
	if errors.Is(err, fs.ErrNotExist) {
		for _, name := range []string{orgKeyFile, filepath.FromSlash(signedNames)} {
			if _, err := files.Stat(filepath.Join(dir, name)); err == nil {
				return nil, fmt.Errorf("%s: %w", dir, ErrNoOrgRules)
			}
		}
		return nil, nil
	}
	if err != nil {
		return nil, withRemedy(err, CopyOrganisation)
	}
	m, err := org.ParseMembership(b, "")
	if err != nil {
		return nil, &pki.FileError{Path: path, Reason: err.Error() + ". " + CopyOrganisation}
	}
	key, err := readOrgKey(filepath.Join(dir, orgKeyFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, withRemedy(err, "If it is damaged, restore it from a copy. If you have none, see "+
			"docs/operating/organisation.md")
	}
	return &Organisation{Signer: m.Signer, Enforced: m.Enforced, dir: dir, key: key}, nil
}

// withRemedy appends advice to a [pki.FileError]. It returns other errors unchanged.
func withRemedy(err error, remedy string) error {
	if e, is := errors.AsType[*pki.FileError](err); is {
		return &pki.FileError{Path: e.Path, Reason: e.Reason + ". " + remedy}
	}
	return err
}

// readOrgKey reads an Ed25519 key from a file. It may be external.
func readOrgKey(path string) (crypto.Signer, error) {
	key, err := pki.ReadSigningKey(path)
	if err == nil && signing.AlgorithmOf(key.Public()) != signing.Ed25519 {
		return nil, &pki.FileError{Path: path, Reason: "is not an Ed25519 key"}
	}
	return key, err
}

func publicOf(key crypto.Signer) [32]byte { return [32]byte(key.Public().(ed25519.PublicKey)) }

// baseMembership returns what every certificate of the organisation carries: its public key and the time since which it
// enforces names. The result has no signed name.
func (o *Organisation) baseMembership() *org.Membership {
	return &org.Membership{Signer: o.Signer, Enforced: o.Enforced}
}

// savePublicFile writes the organisation's public key and enforcement time to org.pem.
func (o *Organisation) savePublicFile() error {
	text := pem.EncodeToMemory(&pem.Block{Type: orgBlock, Bytes: o.baseMembership().Marshal()})
	return durable.Replace(filepath.Join(o.dir, orgPublicFile), text)
}

// CanSign reports whether the key is here, as a private key or as an external one. o may be nil.
func (o *Organisation) CanSign() bool { return o != nil && o.key != nil }

// ProbeKey returns an error if the key is external, and the signing program cannot sign with it. o may be nil.
func (o *Organisation) ProbeKey() error {
	if o == nil {
		return nil
	}
	return signing.Probe(o.key)
}

// ExternalName returns the name that the signing program has for the key, or "" if the key is a file or is not here.
func (o *Organisation) ExternalName() string { return signing.NameOf(o.key) }

// Enforce makes the certificates that are issued from now on refuse unsigned names.
func (o *Organisation) Enforce() error {
	if o.Enforced.IsZero() {
		o.Enforced = time.UnixMilli(time.Now().UnixMilli())
	}
	return o.savePublicFile()
}

// ReplaceOrganisationKey is [KeyChoice.ReplaceOrganisationKey] with the new key in a file.
func ReplaceOrganisationKey(dir string, lost, again bool) (*Organisation, error) {
	return KeyChoice{}.ReplaceOrganisationKey(dir, lost, again)
}

// ReplaceOrganisationKey gives the organisation in a directory a new key, and signs the whole register with it. The old
// key signs the new one, so that clients follow. With lost, that is not required. Unless again is true, it
// refuses to replace a successor. After an interruption, call it again.
func (c KeyChoice) ReplaceOrganisationKey(dir string, lost, again bool) (*Organisation, error) {
	o, err := openOrganisation(dir)
	if o == nil {
		return nil, err
	}
	nextPath := filepath.Join(dir, orgNextKeyFile)
	switch _, noNext := files.Stat(nextPath); {
	case noNext == nil, lost && o.key == nil:
	case o.key == nil:
		return nil, ErrNoOrgKey
	case o.Signer.Endorsement != nil && !again:
		return nil, ErrReplacedBefore
	}
	if current, past, err := o.Unconfirmed(); err != nil || len(current)+len(past) > 0 || o.IsFromKit() {
		return nil, cmp.Or(err, ErrUnconfirmed) // The new key would not sign them, and clients would refuse them.
	}
	next, isNew, err := c.obtainSuccessor(o, nextPath)
	if err != nil {
		return nil, err
	}
	successor, err := o.endorseSuccessor(publicOf(next))
	if err != nil {
		return nil, err
	}
	o.others = []org.Signer{o.Signer}
	if !isNew {
		o.others = append(o.others, org.Signer{Key: publicOf(next)})
	}
	if err := o.CompleteHistory(); err != nil {
		return nil, err
	}
	register, unread := o.Statements()
	history, err := o.History()
	if err := cmp.Or(unread, err); err != nil {
		return nil, err
	}
	o.Signer, o.key = successor, next
	signed, err := o.signAllAnew(register, history)
	if err != nil {
		return nil, err
	}
	if isNew {
		if err := pki.CreateKeyFile(nextPath, next); err != nil {
			return nil, err
		}
	}
	for path, s := range signed {
		if err := writeStatement(path, s); err != nil {
			return nil, err
		}
	}
	if err := o.savePublicFile(); err != nil {
		return nil, err
	}
	o.others = nil
	return o, durable.Rename(nextPath, filepath.Join(dir, orgKeyFile))
}

// signAllAnew signs the register and the history with the present key, and returns the statements by their paths. It
// saves nothing, because a signing program can fail at any of them.
func (o *Organisation) signAllAnew(register, history []*org.Statement) (map[string]*org.Statement, error) {
	signed := map[string]*org.Statement{}
	for _, s := range endHistory(history, register) {
		signed[o.historyFileOf(s)] = s
	}
	for _, s := range register {
		signed[o.statementFileOf(s)] = s
	}
	for _, s := range signed {
		if err := o.signStatement(s); err != nil {
			return nil, err
		}
	}
	return signed, nil
}

// obtainSuccessor returns the key of an interrupted replacement, or else a new one, which the caller must save.
func (c KeyChoice) obtainSuccessor(o *Organisation, path string) (next crypto.Signer, isNew bool, err error) {
	next, isNew, err = c.obtainOrgKey(path)
	switch {
	case err != nil:
		return nil, false, err
	case isNew && o.Signer.SpeaksFor(publicOf(next)):
		return nil, false, newUsedKeyError(signing.NameOf(next), "a present or former key of the organisation")
	case !c.matchesOrgKey(next):
		return nil, false, &Error{Kind: Refused, Message: "a replacement by another key was interrupted",
			Hint: "finish that replacement first: sealmq org init --replace --yes"}
	}
	return next, isNew, signing.Probe(next)
}

// endorseSuccessor returns the signer for the organisation's next key. The present key signs it, unless that is lost.
func (o *Organisation) endorseSuccessor(next [32]byte) (org.Signer, error) {
	switch {
	case next == o.Signer.Key: // An interrupted replacement has come this far.
		return o.Signer, nil
	case o.key != nil && publicOf(o.key) == o.Signer.Key:
		return org.Endorse(o.key, next)
	}
	return org.Signer{Key: next}, nil
}

// statementFileOf returns the path that a signed name or title has in the register.
func (o *Organisation) statementFileOf(s *org.Statement) string {
	if s.Kind == org.Name {
		return filepath.Join(o.dir, filepath.FromSlash(signedNames), s.Subject+".pem")
	}
	sum := sha256.Sum256([]byte(s.Subject + " " + s.Resource))
	return filepath.Join(o.dir, filepath.FromSlash(signedTitles), fmt.Sprintf("%x.pem", sum[:16]))
}

// Registered returns the register's statement with the kind, subject and resource of like, or nil.
func (o *Organisation) Registered(like *org.Statement) (*org.Statement, error) {
	s, err := o.readStatement(o.statementFileOf(like))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return s, err
}

// readStatement reads a file of the register or the history. It refuses a statement that has an invalid signature, is
// under the wrong file name, or is from a foreign key.
func (o *Organisation) readStatement(path string) (*org.Statement, error) {
	const remedy = "Delete it. sealmq org status then prints the command that signs it again"
	b, err := pki.ReadBlock(path, statementBlock)
	if err != nil {
		return nil, withRemedy(err, remedy)
	}
	s, err := org.Parse(b)
	if err != nil || !s.Genuine() || o.statementFileOf(s) != path && o.historyFileOf(s) != path {
		return nil, &pki.FileError{Path: path, Reason: "is damaged or was renamed. " + remedy}
	}
	switch {
	case !o.isForeign(s):
		return s, nil
	case o.isFromNextKey(s):
		return nil, &pki.FileError{Path: path, Reason: "is signed by the organisation's next key. " + finishReplacement}
	}
	return nil, &pki.FileError{Path: path, Reason: "is signed neither by the organisation's key nor by its " +
		"predecessor. Find out who has put it there, and delete it"}
}

// isFromNextKey reports whether an interrupted replacement of the key has signed a statement.
func (o *Organisation) isFromNextKey(s *org.Statement) bool {
	next, err := readOrgKey(filepath.Join(o.dir, orgNextKeyFile))
	return err == nil && publicOf(next) == s.Signer.Key
}

// isForeign reports whether a statement is from a key that is neither the organisation's nor its predecessor. Renewing
// it would vouch for it for the first time. A directory without the private key signs nothing and may be several keys
// behind, so nothing is foreign to it.
func (o *Organisation) isForeign(s *org.Statement) bool {
	vouches := func(signer org.Signer) bool { return signer.SpeaksFor(s.Signer.Key) }
	return (o.CanSign() || o.others != nil) && !vouches(o.Signer) && !slices.ContainsFunc(o.others, vouches)
}

// readStatements reads all statements in a subdirectory of the organisation, which need not exist.
func (o *Organisation) readStatements(dir string) (all []*org.Statement, err error) {
	dir = filepath.Join(o.dir, filepath.FromSlash(dir))
	entries, err := files.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".pem" || e.Name()[0] == '.' {
			continue
		}
		s, err := o.readStatement(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// Statements returns the whole register.
func (o *Organisation) Statements() ([]*org.Statement, error) {
	names, unread := o.readStatements(signedNames)
	titles, err := o.readStatements(signedTitles)
	return append(names, titles...), errors.Join(unread, err)
}

// Name returns the statement for a name, or nil if it was never signed.
func (o *Organisation) Name(name string) (*org.Statement, error) {
	if pki.CheckID(name) != nil {
		return nil, nil
	}
	return o.Registered(&org.Statement{Kind: org.Name, Subject: name})
}

// signStatement signs a statement without changing its dates.
func (o *Organisation) signStatement(s *org.Statement) error {
	if o.key == nil {
		return ErrNoOrgKey
	}
	s.Signer = o.Signer
	return s.Sign(o.key)
}

// registerStatement stores a signed statement in the register. If it replaces a name's key, the former statement goes
// to the history.
func (o *Organisation) registerStatement(s *org.Statement) error {
	if err := o.archiveReplaced(s); err != nil {
		return err
	}
	return writeStatement(o.statementFileOf(s), s)
}

func statementPEM(s *org.Statement) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: statementBlock, Bytes: s.Marshal()})
}

// writeStatement writes a statement to a PEM file, and creates its directory. It does nothing if that is read-only.
func writeStatement(path string, s *org.Statement) error {
	err := durable.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = durable.Replace(path, statementPEM(s))
	}
	return ignoreReadOnly(err)
}

// issueStatement dates a statement from now, signs it, and stores it in the register.
func (o *Organisation) issueStatement(s *org.Statement, lifetime time.Duration) (*org.Statement, error) {
	if err := o.draftStatement(s, lifetime); err != nil {
		return nil, err
	}
	return s, o.registerStatement(s)
}

// draftStatement dates a statement from now, and signs it. A lifetime of 0 keeps that of a registered statement that
// says the same, and is otherwise a year.
func (o *Organisation) draftStatement(s *org.Statement, lifetime time.Duration) error {
	before, err := o.Registered(s)
	if err != nil {
		return err
	}
	s.Issued = time.Now()
	if before != nil && !s.Issued.After(before.Issued.Add(time.Millisecond)) { // The later statement must win.
		s.Issued = before.Issued.Add(time.Millisecond)
	}
	if before == nil && s.Kind == org.Title && o.titleCounts != nil {
		o.titleCounts[s.Shelf()]++
	}
	s.Since = s.Issued
	if before != nil && before.SaysSame(s) {
		s.Since = before.Since
		if lifetime == 0 {
			lifetime = before.Until.Sub(before.Issued)
		}
	}
	s.Until = s.Issued.Add(min(cmp.Or(lifetime, pki.LeafLifetime), org.MaxLifetime))
	return o.signStatement(s)
}

// SignName signs that a name has a key, in place of any other key.
func (o *Organisation) SignName(name string, key [32]byte, lifetime time.Duration) (*org.Statement, error) {
	s, err := o.draftName(name, key, lifetime)
	if err != nil {
		return nil, err
	}
	return s, o.registerStatement(s)
}

// draftName is like [Organisation.SignName], but does not store the statement.
func (o *Organisation) draftName(name string, key [32]byte, lifetime time.Duration) (*org.Statement, error) {
	if err := errors.Join(pki.CheckID(name), envelope.CheckIdentity(name, key)); err != nil {
		return nil, err
	}
	if err := o.CheckName(name); err != nil {
		return nil, err
	}
	s := &org.Statement{Kind: org.Name, Subject: name, Key: key}
	return s, o.draftStatement(s, lifetime)
}

// NestedError means that a name lies below one that may manage all mailboxes under its own name.
type NestedError struct{ Name, Parent string }

func (e *NestedError) Error() string {
	return fmt.Sprintf("%s lies below %s, whose services may own all mailboxes under their own names", e.Name, e.Parent)
}

// CheckName returns a [NestedError] if another service could own the mailboxes under a name.
func (o *Organisation) CheckName(name string) error {
	if o.parents == nil {
		titles, err := o.readStatements(signedTitles)
		if err != nil {
			return err
		}
		o.parents = []string{}
		for _, t := range titles {
			if t.Resource == wire.OwnName {
				o.parents = append(o.parents, t.Subject)
			}
		}
	}
	if i := slices.IndexFunc(o.parents, func(parent string) bool { return wire.LiesBelow(name, parent) }); i >= 0 {
		return &NestedError{name, o.parents[i]}
	}
	return nil
}

// CheckTitle returns a [NestedError] if a title would let a signed name own the mailboxes under another. o may be nil.
func (o *Organisation) CheckTitle(subject, resource string) error {
	if o == nil || resource != wire.OwnName {
		return nil
	}
	names, err := o.readStatements(signedNames)
	for _, s := range names {
		if wire.LiesBelow(s.Subject, subject) && time.Now().Before(s.Until) {
			return &NestedError{s.Subject, subject}
		}
	}
	return err
}

// SignTitle signs that the names which match subject may own the mailboxes that match resource.
func (o *Organisation) SignTitle(subject, resource string, lifetime time.Duration) (*org.Statement, error) {
	if err := o.CheckTitle(subject, resource); err != nil {
		return nil, err
	}
	if err := o.CheckRoom(subject, resource); err != nil {
		return nil, err
	}
	o.parents = nil
	return o.issueStatement(&org.Statement{Kind: org.Title, Subject: subject, Resource: resource}, lifetime)
}

// SignTitleAfter signs a title again, so that it begins after a withdrawal. That time is a node's word. It only orders
// the title among withdrawals, and does not change how long it is valid.
func (o *Organisation) SignTitleAfter(title *org.Statement, withdrawn time.Time) error {
	const mostYears = 100 // A later title must still be possible.
	if title.Kind != org.Title || withdrawn.Before(title.Since) || withdrawn.Year() > time.Now().Year()+mostYears {
		return fmt.Errorf("the cluster reports an impossible withdrawal for %s", title.Subject)
	}
	title.Since = withdrawn.Add(time.Millisecond)
	if title.Issued.After(title.Since) {
		title.Since = title.Issued
	}
	if err := o.signStatement(title); err != nil {
		return err
	}
	return o.registerStatement(title)
}

// SignGrant signs the title that goes with a grant, if its actions let the subject create mailboxes. It returns the
// statements to store in the cluster.
func (o *Organisation) SignGrant(subject string, actions wire.Actions, resource string) ([][]byte, error) {
	if !org.CreatesMailboxes(actions) {
		return nil, nil
	}
	title, err := o.SignTitle(subject, resource, 0)
	if err != nil {
		return nil, err
	}
	name, err := o.Name(subject)
	if name == nil {
		return Encode(title), err
	}
	return Encode(title, name), nil
}

// Encode returns statements in the form in which the cluster stores them.
func Encode(all ...*org.Statement) (encoded [][]byte) {
	for _, s := range all {
		encoded = append(encoded, s.Marshal())
	}
	return encoded
}

// Remove takes a statement out of the register, or out of those that wait for confirmation, so that it is not renewed.
func (o *Organisation) Remove(s *org.Statement) error {
	if known, _ := o.Registered(s); known != nil && s.Kind == org.Title && o.titleCounts != nil {
		o.titleCounts[s.Shelf()]--
	}
	if s.Kind == org.Name {
		known, err := o.Registered(s)
		if known != nil {
			err = o.archiveName(known)
		}
		if err := cmp.Or(err, o.markWithdrawn(s.Subject),
			removeDurably(o.unconfirmedRegister().historyFileOf(s))); err != nil {
			return err
		}
	}
	return cmp.Or(removeDurably(o.unconfirmedRegister().statementFileOf(s)), removeDurably(o.statementFileOf(s)))
}

// markWithdrawn creates the marker file that keeps renewals from signing a withdrawn name again.
func (o *Organisation) markWithdrawn(name string) error {
	path := o.withdrawalFileOf(name)
	return cmp.Or(durable.MkdirAll(filepath.Dir(path), 0o700), durable.Replace(path, nil))
}

// withdrawalFileOf returns the path of the empty file that marks a name as withdrawn.
func (o *Organisation) withdrawalFileOf(name string) string {
	return filepath.Join(o.dir, filepath.FromSlash(withdrawnNames), name+".pem")
}

// WasWithdrawn reports whether a name was ever taken out of the register.
func (o *Organisation) WasWithdrawn(name string) bool {
	_, err := files.Stat(o.withdrawalFileOf(name))
	return err == nil
}

// Renew signs the statements again that are due, and returns all statements that have not expired. It leaves out a
// service whose certificates are all blocked or retired, and does not extend the name of one whose certificates are
// temporary. Without the key, it signs nothing.
func (o *Organisation) Renew(certificates *Register) (valid []*org.Statement, renewed int, err error) {
	all, err := o.Statements()
	if err != nil {
		return nil, 0, err
	}
	for _, s := range all {
		known := certificates.Of(s.Subject)
		if len(known) > 0 && !slices.ContainsFunc(known, isRenewable) {
			continue // Its metadata may have been erased.
		}
		if o.CanSign() && s.Due(time.Now()) && (s.Kind == org.Title || len(known) == 0 ||
			slices.ContainsFunc(known, o.isInUse)) {
			if s, err = o.issueStatement(s, 0); err != nil {
				return nil, renewed, err
			}
			renewed++
		}
		if time.Now().Before(s.Until) {
			valid = append(valid, s)
		}
	}
	return valid, renewed, nil
}

// isInUse reports whether a certificate is neither blocked, retired nor temporary.
func (o *Organisation) isInUse(c *Certificate) bool {
	_, temporary, err := c.Lifetime(o.dir)
	return isRenewable(c) && !temporary && err == nil
}

// isRenewable reports whether a certificate is neither blocked nor retired.
func isRenewable(c *Certificate) bool { return !c.Blocked && !c.Retired }

// Member is a service that gets a new certificate.
type Member struct {
	Name     string
	Key      [32]byte // its identity key; zero if that is unknown
	Replaces bool     // the key takes the place of another that is signed for the name
	Lifetime time.Duration
}

// IssueToMember calls issue with a CA that puts the organisation's membership into a service's certificate. It signs
// the name for the member's key, unless it is signed for another that the member does not replace. It stores the name
// only if issue succeeds, because a key that gets no certificate may be discarded. o may be nil.
func (o *Organisation) IssueToMember(a *pki.Authority, member Member, issue func(*pki.Authority) error) error {
	if o == nil {
		return issue(a)
	}
	signed, err := o.Name(member.Name)
	if err == nil {
		err = o.CheckName(member.Name)
	}
	if err != nil {
		return err
	}
	hasKey := member.Key != [32]byte{}
	signs := o.CanSign() && hasKey && (signed == nil || signed.Key == member.Key || member.Replaces)
	if signs {
		signed, err = o.draftName(member.Name, member.Key, cmp.Or(member.Lifetime, pki.LeafLifetime))
		if err != nil {
			return err
		}
	}
	m := o.baseMembership()
	if signed != nil && signed.Signer.Key == o.Signer.Key && (signed.Key == member.Key || !hasKey) {
		m.Name = signed
	}
	if err := issue(a.WithUnit(m.Unit())); err != nil || !signs {
		return err
	}
	return o.registerStatement(signed)
}

// authorityForRenewal returns the CA that puts the organisation's membership into the renewal of c, and renews the
// signed name too. o may be nil.
//
// A directory from an old recovery kit may know less than the certificate. It then takes the signed name from the
// certificate, and does not loosen its rules. After a restore, such a name stays as it is until an operator confirms
// it.
func (o *Organisation) authorityForRenewal(a *pki.Authority, c *Certificate, lifetime time.Duration,
) (*pki.Authority, error) {
	had, _ := org.MembershipOf(c.X509())
	if o == nil || c.Name.Role != pki.Service || o.isBehind(had) {
		return a, nil // The renewal keeps what the certificate has.
	}
	if err := a.ProbeKey(); err != nil { // Otherwise the name would be renewed without its certificate.
		return nil, err
	}
	signed, err := o.Name(c.Name.ID)
	waits := false
	if err == nil && had != nil && had.Name != nil && had.Name.From(o.Signer.Key) &&
		(signed == nil && !o.WasWithdrawn(c.Name.ID) || signed != nil && had.Name.Since.After(signed.Since)) {
		signed = had.Name
		waits = o.isRestored()
		if waits {
			err = o.takeReportedStatement(signed)
		} else {
			err = o.registerStatement(signed)
		}
	}
	if err == nil && signed != nil && o.CanSign() && !waits {
		lifetime = cmp.Or(lifetime, pki.LeafLifetime)
		if own := signed.Until.Sub(signed.Issued); own < a.Lifetime(c.Certificate)-time.Minute {
			lifetime = min(lifetime, own) // It was chosen apart from the certificate's.
		}
		signed, err = o.issueStatement(signed, lifetime)
	}
	m := o.baseMembership()
	if signed != nil && signed.Signer.Key == o.Signer.Key {
		m.Name = signed
	}
	if had != nil && !had.Enforced.IsZero() {
		m.Enforced = had.Enforced
	}
	return a.WithUnit(m.Unit()), err
}

// isBehind reports whether this directory is outdated, because a certificate's membership m names the successor of its
// key. m may be nil.
func (o *Organisation) isBehind(m *org.Membership) bool {
	return m != nil && m.Signer.Key != o.Signer.Key && m.Signer.SpeaksFor(o.Signer.Key)
}

// Outdates reports whether the certificate of a service lacks the organisation's key or its enforcement. o may be nil.
func (o *Organisation) Outdates(c *Certificate) bool {
	if o == nil || c.Name.Role != pki.Service {
		return false
	}
	had, _ := org.MembershipOf(c.X509())
	if had == nil || o.isBehind(had) {
		return had == nil
	}
	return had.Signer.Key != o.Signer.Key || had.Enforced.IsZero() && !o.Enforced.IsZero()
}

// identityKeyIn returns the public key of the identity with a name in a directory, or zero if there is none.
func identityKeyIn(dir, name string) [32]byte {
	b, _ := files.ReadFile(filepath.Join(dir, "identity.key"))
	defer clear(b)
	if found, key, _, err := envelope.PublicIdentity(b); err == nil && found == name {
		return key
	}
	return [32]byte{}
}

// SignLocal signs the unsigned services whose identities are in the same tree as the CAs, and returns their statements.
func (o *Organisation) SignLocal(certificates *Register) (all []*org.Statement, err error) {
	for _, c := range certificates.All() {
		if c.Name.Role != pki.Service || !isRenewable(c) || len(c.Files) == 0 || o.WasWithdrawn(c.Name.ID) {
			continue
		}
		key := identityKeyIn(filepath.Dir(c.Files[0]), c.Name.ID)
		signed, err := o.Name(c.Name.ID)
		if err == nil && signed == nil && key != [32]byte{} && time.Now().Before(c.Until) {
			lifetime, _, _ := c.Lifetime(o.dir)
			signed, err = o.SignName(c.Name.ID, key, lifetime)
			all = append(all, signed)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}
