package identity

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Successor is the key that a service has after a rekey. The former key works until the organisation signs this one, so
// the rekey is not done before that.
type Successor struct {
	// Parts has the service's keys and its certificate. The caller has checked that they have the same name.
	Parts  credentials.Files
	Signer *ca.Organisation // nil unless its directory is on this machine
	Ask    Ask              // connects as the service or as an operator; nil if the cluster is not to be contacted
}

func (s Successor) identify() (name string, key [32]byte) {
	name, key, _, _ = envelope.PublicIdentity(s.Parts[credentials.Identity])
	return name, key
}

// HasSwitched reports whether the key came into use by a switch, and no other is prepared.
func (s Successor) HasSwitched() bool {
	_, key := s.identify()
	_, _, hasLater := rekey.FindLaterKey(s.Parts)
	return !hasLater && bytes.HasSuffix(s.Parts[credentials.LastSwitch], key[:])
}

// IsPending reports whether the last rekey lacks only its signature in the cluster. A further rekey would end no key,
// and would use up the rekeys that partners can follow.
func (s Successor) IsPending(ctx context.Context) (bool, error) {
	if _, _, hasLater := rekey.FindLaterKey(s.Parts); hasLater || s.Parts[credentials.Lineage] == nil {
		return false, nil
	}
	name, key := s.identify()
	if s.Signer.CanSign() { // A node that hides the signature must not be able to put off every later rekey.
		signed, _ := s.Signer.Name(name)
		if signed != nil && signed.Key == key && time.Since(signed.Since) > org.Overlap {
			return false, nil
		}
	}
	stored, err := fetchSignedNames(ctx, s.Ask, name)
	if err != nil || len(stored) == 0 {
		return err == nil, err
	}
	isOwn := func(signed *org.Statement) bool { return signed.Key == key }
	newest := slices.MaxFunc(stored, func(a, b *org.Statement) int { return a.Since.Compare(b.Since) })
	return !slices.ContainsFunc(stored, isOwn) && ca.Succeeds(s.Parts, newest.Key), nil
}

// Sign has the organisation sign the key in place of its predecessor, and gives the statement to the cluster. It can be
// repeated. If the key stays unsigned, the error is one of [fail.Unfinished]. mayBeRoutine is false if the TLS key was
// replaced too, which is no part of a routine rekey.
func (s Successor) Sign(ctx context.Context, mayBeRoutine bool) error {
	if err := s.Signer.NoteSuccessorIn(s.Parts); err != nil {
		return err
	}
	if !s.Signer.CanSign() {
		return s.checkSignedElsewhere(ctx)
	}
	name, key := s.identify()
	signed, err := s.Signer.Name(name)
	switch {
	case err != nil:
		return err
	case signed == nil:
		return s.checkUnregistered()
	case signed.Key == key:
	case !ca.Succeeds(s.Parts, signed.Key): // Another identity may have the same name.
		return fail.Unfinished(fmt.Sprintf("if this is the newest key, sign it in place of the other: sealmq org "+
			"sign %s %x", name, key), "the organisation has signed another identity key for %s", name)
	default:
		routine := mayBeRoutine && bytes.Equal(s.Parts[credentials.LastSwitch], rekey.EncodeSwitch(signed.Key, key))
		err = s.Signer.NoteRekey(ca.Rekey{Name: name, Next: key, Routine: routine})
		if err == nil {
			signed, err = s.Signer.SignName(name, key, signed.Until.Sub(signed.Issued))
		}
		if err != nil {
			return fail.UnfinishedBy(err, repeatToSign, "the new key of %s is not signed, so the former key still "+
				"works", name)
		}
	}
	if s.Ask == nil || time.Now().After(signed.Until) {
		return nil
	}
	err = s.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		return renewal.GiveStatements(ctx, c, s.Signer, ca.Encode(signed))
	})
	return fail.UnfinishedBy(err, repeatToSign, "the new key of %s is signed, but the cluster does not know that", name)
}

const repeatToSign = "to finish, run this command again, which makes no further identity key"

// checkUnregistered returns an error for the key of a name that the register lacks, unless the name was withdrawn or a
// restored backup has it with that key.
func (s Successor) checkUnregistered() error {
	name, key := s.identify()
	waiting, err := s.Signer.FindWaitingName(name)
	if err != nil || waiting == nil && s.Signer.WasWithdrawn(name) || waiting != nil && waiting.Key == key {
		return err
	}
	return NewUnsignedError(s.Signer, name, key)
}

// checkSignedElsewhere returns an error unless the cluster has the organisation's signature on the key. Without the
// cluster, it goes by the register, if that is here.
func (s Successor) checkSignedElsewhere(ctx context.Context) error {
	name, key := s.identify()
	root, hasRoot := s.findOrganisation()
	isSigned := !hasRoot
	if hasRoot && s.Ask != nil {
		stored, _ := fetchSignedNames(ctx, s.Ask, name) // The advice is right in any case.
		isSigned = isSignedBy(root, stored, key)
	} else if s.Signer != nil {
		signed, _ := s.Signer.Name(name)
		isSigned = signed == nil || signed.Key == key
	}
	if isSigned {
		return nil
	}
	sign := fmt.Sprintf("sealmq org sign %s %x", name, key)
	if s.HasSwitched() {
		sign += " --routine"
	}
	return fail.Unfinished("sign it in place of the former key, where the organisation's key is: "+sign+
		"\nwith a credentials file on the CA machine, this does the same: sealmq service update FILE",
		"the new key of %s is not signed, so the former key still works", name)
}

// findOrganisation returns the key of the service's organisation, from this machine or else from its certificate.
func (s Successor) findOrganisation() (key [32]byte, found bool) {
	if s.Signer != nil {
		return s.Signer.Signer.Key, true
	}
	if certificate, err := pki.ParseCertificate(s.Parts[credentials.Certificate]); err == nil {
		if m, _ := org.MembershipOf(certificate.X509()); m != nil {
			return m.Signer.Key, true
		}
	}
	return key, false
}
