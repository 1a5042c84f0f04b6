package ca

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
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
	Signer org.Signer
	// Enforced is when the cluster was created, or when its migration to signed names ended. It is zero before that,
	// and for a partner without CAs.
	Enforced time.Time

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

// Enforce sets the time of the enforcement, unless there is one. In a certificate, that time ends the messages for
// which a pin stands in for a signature, and makes a client of version 0.7.0 refuse unsigned names.
func (o *Organisation) Enforce() error {
	if o.Enforced.IsZero() {
		o.Enforced = time.UnixMilli(time.Now().UnixMilli())
	}
	return o.savePublicFile()
}
