package identity

import (
	"context"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// CheckSigned returns an error of [fail.Unfinished] unless an organisation's register has a service's key. The
// organisation may be nil, and the key is zero if it is unknown.
func CheckSigned(signer *ca.Organisation, name string, key [32]byte) error {
	if signer == nil {
		return nil
	}
	switch signed, err := signer.Name(name); {
	case err != nil, signed != nil && (signed.Key == key || key == [32]byte{}):
		return err
	case key == [32]byte{}:
		return fail.Unfinished("get KEY with sealmq id show --key, and sign it in place of any other key: sealmq org "+
			"sign "+name+" KEY", "the request has no identity key, so the organisation has not signed %s", name)
	case signed != nil:
		return fail.Unfinished(fmt.Sprintf("signing this one replaces it, and senders then refuse the mailboxes of "+
			"the other key. Only if that key is lost, run this where the organisation's key is: sealmq org sign %s %x",
			name, key), "the organisation has signed another key for %s", name)
	}
	return NewUnsignedError(signer, name, key)
}

// NewUnsignedError returns the error of [fail.Unfinished] for a key that is saved, but not signed. signer may be nil.
func NewUnsignedError(signer *ca.Organisation, name string, key [32]byte) error {
	return fail.Unfinished(adviseSigning(signer, name, key), "the identity key of %s is not signed yet", name)
}

// adviseSigning says how a name gets into the organisation's register. signer may be nil.
func adviseSigning(signer *ca.Organisation, name string, key [32]byte) string {
	sign := fmt.Sprintf("sealmq org sign %s %x", name, key)
	if !signer.CanSign() {
		return "to sign this key in place of any other, run this where the organisation's key is: " + sign
	}
	if waiting, _ := signer.FindWaitingName(name); waiting != nil {
		return "the name is from a backup or the cluster. Confirm it with sealmq org adopt, and run this command again"
	}
	return "if this is the newest key of " + name + ", sign it in place of any other: " + sign
}

// fetchSignedNames returns the genuine statements that the cluster has about the keys of a name, from any signer.
func fetchSignedNames(ctx context.Context, ask Ask, name string) (all []*org.Statement, err error) {
	err = ask(ctx, func(ctx context.Context, c *client.Client) error {
		stored, err := admin.New(c).SignedNames(ctx, name)
		for _, b := range stored {
			if s, err := org.ParseAny(b); err == nil && s.Kind == org.Name && s.Subject == name && s.Genuine() {
				all = append(all, s)
			}
		}
		return err
	})
	return all, err
}

// isSignedBy reports whether one of some signed names is for a key, and from the organisation with the key root.
func isSignedBy(root [32]byte, names []*org.Statement, key [32]byte) bool {
	return slices.ContainsFunc(names, func(s *org.Statement) bool { return s.Key == key && s.From(root) })
}
