package ca

import (
	"crypto"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
)

// The steps of a succession go on where an earlier attempt was interrupted: each leaves out the authorities for which
// it is done.

// AddAuthorities is [KeyChoice.AddAuthorities] with keys in files.
func AddAuthorities(ca string) error { return KeyChoice{}.AddAuthorities(ca) }

// AddAuthorities creates a successor for each CA in a directory, and makes the nodes of its tree trust the successors.
func (c KeyChoice) AddAuthorities(ca string) error {
	obtainKeys := sync.OnceValues(func() (map[pki.Kind]crypto.Signer, error) {
		present, _ := ReadSigningKeys(ca) // The step has read those of the CAs.
		if err := c.checkStaysExternal(present.Select(SigningKey.IsOfCA)); err != nil {
			return nil, err
		}
		return c.obtainAuthorityKeys(present.Select(SigningKey.IssuesCertificates))
	})
	addSuccessor := func(ca string, kind pki.Kind) error {
		keys, err := obtainKeys()
		if err != nil {
			return err
		}
		return pki.AddSuccessor(ca, kind, keys[kind])
	}
	return runSuccessionStep(ca, addSuccessor,
		func(all []pki.AuthorityInfo) (bool, string) { return len(all) == 1, "" },
		"the CAs already have successors")
}

// SwitchAuthorities makes the successors the signing CAs. That deletes the former keys, so all successors must be able
// to sign.
func SwitchAuthorities(ca string) error {
	if err := ProbeKeys(ca, func(k SigningKey) bool { return k.IsOfCA() && k.IsNext }); err != nil {
		return err
	}
	return runSuccessionStep(ca, pki.Succeed, func(all []pki.AuthorityInfo) (bool, string) {
		if len(all) == 1 {
			return false, "has no successor yet; first run: sealmq authority new"
		}
		return slices.ContainsFunc(all, isPendingSuccessor), ""
	}, "the successors are already the signing CAs")
}

// RetireAuthorities removes the previous CAs from the trusted certificates.
func RetireAuthorities(ca string) error {
	return runSuccessionStep(ca, pki.Retire, func(all []pki.AuthorityInfo) (bool, string) {
		if slices.ContainsFunc(all, isPendingSuccessor) {
			return false, "has a successor that does not sign yet; first run: sealmq authority switch"
		}
		return len(all) > 1, ""
	}, "there are no old CAs")
}

// isPendingSuccessor reports whether a CA is a successor that does not sign yet.
func isPendingSuccessor(a pki.AuthorityInfo) bool { return a.State == pki.Next }

// ListNotRenewed returns the principals that still have a certificate signed by a previous CA. It ignores blocked and
// retired certificates, and temporary certificates that have expired.
func ListNotRenewed(r *Register) (left []string, err error) {
	if len(r.Unread) > 0 {
		return nil, r.Unread[0]
	}
	for _, c := range r.All() {
		if c.Blocked || c.Retired {
			continue
		}
		current, err := c.Current(r.ca)
		if err != nil {
			return nil, err
		}
		_, temporary, err := c.Lifetime(r.ca)
		if err != nil {
			return nil, err
		}
		if !current && (!temporary || time.Now().Before(c.Until)) {
			left = append(left, c.Name.Principal())
		}
	}
	slices.Sort(left)
	return slices.Compact(left), nil
}

// Current reports whether the current CA, rather than its predecessor, signed the certificate.
func (c *Certificate) Current(ca string) (bool, error) {
	a, err := pki.LoadAuthority(ca, c.Name.Kind)
	return err == nil && a.Signed(c.Certificate), err
}

// runSuccessionStep runs one step of a CA rotation for each kind of CA that still needs it, and then copies the trusted
// certificates to the tree's nodes. needs gets the CAs of one kind. If it returns a reason, the step is refused for all
// kinds. If no kind needs the step, the result is an error with the text done.
func runSuccessionStep(caDir string, step func(caDir string, kind pki.Kind) error,
	needs func([]pki.AuthorityInfo) (needs bool, why string), done string) error {
	var todo []pki.Kind
	for _, kind := range Kinds {
		all, err := pki.AuthoritiesIn(caDir, kind)
		if err != nil {
			return err
		}
		needed, why := needs(all)
		if why != "" {
			return &pki.FileError{Path: pki.CertFile(caDir, kind), Reason: why}
		}
		if needed {
			todo = append(todo, kind)
		}
	}
	for _, kind := range todo {
		if err := step(caDir, kind); err != nil {
			return err
		}
	}
	for _, kind := range Kinds {
		if err := distributeTrustedCAs(caDir, kind); err != nil {
			return err
		}
	}
	if len(todo) == 0 {
		return &pki.FileError{Path: caDir, Reason: done}
	}
	return nil
}

// distributeTrustedCAs copies the trusted CA certificates of one kind to the nodes and the [tree.TrustFile].
func distributeTrustedCAs(ca string, kind pki.Kind) error {
	trusted, err := files.ReadFile(pki.CertFile(ca, kind))
	if err != nil {
		return err
	}
	treeDir := tree.OfCA(ca)
	paths, err := files.Glob(treeDir, "nodes/*/tls/"+string(kind)+"-ca.crt")
	if _, missing := files.Stat(tree.TrustFile(treeDir, kind)); missing == nil {
		paths = append(paths, tree.TrustFile(treeDir, kind))
	}
	for _, file := range paths {
		err = errors.Join(err, durable.Renew(file, trusted))
	}
	return err
}
