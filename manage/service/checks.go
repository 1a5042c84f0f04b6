package service

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
)

// RefuseViewer keeps a viewer from signing something on this machine that the cluster would then refuse. deed is what
// the viewer cannot do.
func RefuseViewer(ctx context.Context, c *client.Client, deed string) error {
	principal := c.Principal()
	isViewer := strings.HasPrefix(principal, fail.ViewerPrefix)
	if name, isPerson := strings.CutPrefix(principal, fail.PersonPrefix); isPerson {
		for account, err := range admin.New(c).Accounts(ctx, admin.AccountFilter{Name: name}) {
			if err != nil {
				return err
			}
			isViewer = account.Role == admin.Viewer
		}
	}
	if !isViewer {
		return nil
	}
	return &fail.Error{Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
		Message: "a viewer cannot " + deed, Hint: advice.AsOperator}
}

// refuseRemoved returns an error if a new certificate might give a removed service its access back. A service that is
// blocked because of a theft still has its grants. operator may be nil.
func refuseRemoved(ctx context.Context, c *ca.Certificate, operator *client.Client) error {
	name, suspect := c.Name.Principal(), c.Blocked
	if operator != nil {
		blocks, err := Operator{Client: operator}.readBlocks(ctx)
		if err != nil {
			return err
		}
		known, err := admin.New(operator).Principals(ctx, name)
		if err != nil {
			return err
		}
		suspect = (c.Blocked || c.Issued.Before(blocks[name])) && !hasGrants(known.ByName[name])
	}
	if !suspect {
		return nil
	}
	return fail.Usage("%s is blocked, and may have been removed. With a new key, it can connect again: add --yes to "+
		"confirm", name)
}

// hasGrants reports whether a principal, which may be nil, has any grant.
func hasGrants(p *admin.Principal) bool { return p != nil && p.Grants > 0 }

// refuseOutdated returns an error if the organisation, which may be nil, knows a later identity key than the file's.
// Deploying such a copy would overwrite the key of the mailboxes. That key may still be unsigned, so it is also looked
// for in the mailboxes, unless operator is nil.
func (f *File) refuseOutdated(ctx context.Context, signer *ca.Organisation, holder string, operator *client.Client,
) error {
	signed, err := f.checkSignedKey(signer, holder)
	if signed == nil {
		return err
	}
	if operator != nil {
		if err := learnSuccessor(ctx, signer, holder, operator); err != nil {
			return fmt.Errorf("cannot see whether %s has replaced its identity key: %w", holder, err)
		}
	}
	successor := signer.FindSuccessor(signed)
	isSuccessor := func(key [32]byte) bool { return envelope.Fingerprint(key) == successor }
	if successor == "" || slices.ContainsFunc(ca.ListIdentityKeys(f.Parts), isSuccessor) {
		return nil
	}
	return fail.Exists(fmt.Sprintf("the key %s has replaced the identity key in %s", successor, f.out.Path),
		"do not deploy it, but update the newest copy, which the service uses. If nobody has rekeyed, a thief may "+
			"have, so replace all keys: sealmq service update FILE --stolen")
}

// learnSuccessor notes the key that a service's mailboxes have in place of its signed one.
func learnSuccessor(ctx context.Context, signer *ca.Organisation, holder string, operator *client.Client) error {
	patterns, _ := signer.ListTitledPatterns(holder) // A renewal reports a damaged title, which may be another's.
	for _, pattern := range patterns {
		if err := renewal.LearnFromMailboxes(ctx, operator, signer, pattern); err != nil {
			return err
		}
	}
	return nil
}

// checkSignedKey returns an error if the organisation, which may be nil, has signed an identity key that is neither the
// file's nor one of its predecessors. It returns the signed name if that has the file's own key.
func (f *File) checkSignedKey(signer *ca.Organisation, holder string) (*org.Statement, error) {
	if signer == nil || f.Parts[credentials.Identity] == nil {
		return nil, nil
	}
	_, key, sealed, err := envelope.PublicIdentity(f.Parts[credentials.Identity])
	if err != nil {
		return nil, err
	}
	signed, err := signer.FindWaitingName(holder)
	if signed == nil && err == nil {
		signed, err = signer.Name(holder)
	}
	switch {
	case err != nil || signed == nil:
		return nil, err
	case signed.Key == key:
		return signed, nil
	case ca.Succeeds(f.Parts, signed.Key):
		return nil, nil
	}
	history, err := signer.History()
	if err != nil {
		return nil, err
	}
	hint := "it is unchanged. Use the newest copy of the file"
	if !slices.ContainsFunc(history, func(s *org.Statement) bool { return s.Subject == holder && s.Key == key }) {
		if sealed && f.Parts[credentials.Lineage] != nil {
			return nil, nil // Only the passphrase would show the predecessors.
		}
		hint += fmt.Sprintf(". If this is the newest, first sign it in place of the other: sealmq org sign %s "+
			"%x", holder, key)
	}
	return nil, fail.Exists("the organisation has signed another identity key than that in "+f.out.Path, hint)
}
