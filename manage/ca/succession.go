package ca

import (
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/tree"
)

// The steps of a succession go on where an earlier attempt was interrupted: each leaves out the authorities for which
// it is done.

// AddAuthorities is [KeyChoice.AddAuthorities] with keys in files.
func AddAuthorities(ca string) error { return KeyChoice{}.AddAuthorities(ca) }

// AddAuthorities creates a successor for each CA in a directory, and makes the nodes of its tree trust the successors.
func (c KeyChoice) AddAuthorities(ca string) error {
	return runSuccessionStep(ca, c.addSuccessors, func(all []pki.AuthorityInfo) (bool, string) {
		i := slices.IndexFunc(all, isPendingSuccessor)
		switch {
		case i < 0 && len(all) > 1:
			return false, "still has the CA from before the last rotation; first stop trusting that: " +
				"sealmq authority finish"
		case i >= 0 && !c.allowsSuccessor(all[i]):
			return false, "already has a successor with another key"
		}
		return i < 0, ""
	})
}

// allowsSuccessor reports whether an existing successor has its key where the choice puts it.
func (c KeyChoice) allowsSuccessor(a pki.AuthorityInfo) bool {
	if c.External != "" {
		return a.ExternalKey == c.External+"-"+string(a.Kind)
	}
	return a.ExternalKey == "" || !c.Files
}

// addSuccessors creates the successors of some CAs. It saves none before all are signed.
func (c KeyChoice) addSuccessors(ca string, kinds []pki.Kind) error {
	present, _ := ReadSigningKeys(ca) // The step has read those of the CAs.
	if err := c.checkStaysExternal(present.Select(SigningKey.IsOfCA)); err != nil {
		return err
	}
	keys, err := c.obtainAuthorityKeys(present.Select(SigningKey.IssuesCertificates))
	if err != nil {
		return err
	}
	successors := map[pki.Kind]*pki.Successor{}
	for _, kind := range kinds {
		successors[kind], err = pki.CreateSuccessor(ca, kind, keys[kind])
		if err != nil {
			return err
		}
	}
	for _, kind := range kinds {
		if err := successors[kind].Save(); err != nil {
			return err
		}
	}
	return nil
}

// ReplaceLostAuthorities makes new CAs sign at once, because the keys of the present ones are lost. Those stay trusted,
// also if a rotation had begun. It cannot be repeated, so dir must be a copy that is discarded after a failure.
func (c KeyChoice) ReplaceLostAuthorities(dir string) error {
	if err := c.addSuccessors(dir, Kinds); err != nil {
		return err
	}
	return forEachKind(pki.Succeed)(dir, Kinds)
}

// SwitchAuthorities makes the successors the signing CAs. That deletes the former keys, so all successors must be able
// to sign.
func SwitchAuthorities(ca string) error {
	if err := ProbeKeys(ca, func(k SigningKey) bool { return k.IsOfCA() && k.IsNext }); err != nil {
		return err
	}
	return runSuccessionStep(ca, forEachKind(pki.Succeed), func(all []pki.AuthorityInfo) (bool, string) {
		if len(all) == 1 {
			return false, "has no successor yet; first run: sealmq authority new"
		}
		return slices.ContainsFunc(all, isPendingSuccessor), ""
	})
}

// RetireAuthorities removes the previous CAs from the trusted certificates.
func RetireAuthorities(ca string) error {
	return runSuccessionStep(ca, forEachKind(pki.Retire), func(all []pki.AuthorityInfo) (bool, string) {
		if slices.ContainsFunc(all, isPendingSuccessor) {
			return false, "has a successor that does not sign yet; first run: sealmq authority switch"
		}
		return len(all) > 1, ""
	})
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

// successionStep takes one step of a CA rotation for some kinds of CAs.
type successionStep func(caDir string, kinds []pki.Kind) error

// forEachKind returns the step that changes one kind after the other.
func forEachKind(change func(caDir string, kind pki.Kind) error) successionStep {
	return func(caDir string, kinds []pki.Kind) error {
		for _, kind := range kinds {
			if err := change(caDir, kind); err != nil {
				return err
			}
		}
		return nil
	}
}

// runSuccessionStep runs one step of a CA rotation for each kind of CA that still needs it, and then copies the trusted
// certificates to the tree's nodes. needs gets the CAs of one kind. If it returns a reason, the step is refused for all
// kinds. A step that no kind needs is done, and succeeds.
func runSuccessionStep(caDir string, step successionStep,
	needs func([]pki.AuthorityInfo) (needs bool, why string)) error {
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
	if len(todo) > 0 {
		if err := step(caDir, todo); err != nil {
			return err
		}
	}
	for _, kind := range Kinds {
		if err := distributeTrustedCAs(caDir, kind); err != nil {
			return err
		}
	}
	return nil
}

// distributeTrustedCAs copies the trusted CA certificates of one kind to the nodes and the [tree.TrustFile].
func distributeTrustedCAs(ca string, kind pki.Kind) error {
	trusted, err := textfile.ReadFile(pki.CertFile(ca, kind), textfile.MaxBytes)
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
