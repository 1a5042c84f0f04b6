// Package passkey registers and verifies WebAuthn credentials. It requires user verification, so a passkey is two
// factors, and asks for no attestation.
package passkey

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/go-webauthn/webauthn/protocol"
	"github.com/go-webauthn/webauthn/webauthn"

	"github.com/sealmq/sealmq/web/account"
)

// The errors of this package.
var (
	ErrRefused    = errors.New("the passkey is not accepted")
	ErrUnverified = errors.New("the authenticator has not verified its user")
	ErrCopied     = errors.New("the counter of the passkey has not grown, so the passkey may have been copied")
)

// anyKeyOrder accepts the authenticators that do not sort the keys of their CBOR maps.
var anyKeyOrder = protocol.WithResponsePolicy(protocol.ResponsePolicy{AllowNonCanonicalKeyOrder: true})

// Party is the relying party for one URL.
type Party struct {
	library *webauthn.WebAuthn
	host    string
	key     *account.Key
}

// New returns the relying party for a URL. The key makes the decoys for unknown names.
func New(site *url.URL, key *account.Key) (*Party, error) {
	library, err := webauthn.New(&webauthn.Config{
		RPID: site.Hostname(), RPDisplayName: "SealMQ", RPOrigins: []string{site.String()},
		AttestationPreference: protocol.PreferNoAttestation,
		AuthenticatorSelection: protocol.AuthenticatorSelection{
			ResidentKey: protocol.ResidentKeyRequirementPreferred, UserVerification: protocol.VerificationRequired,
		},
		// Password managers add results that nobody has asked for.
		ExtensionsUnsolicitedOutputPolicy: protocol.UnsolicitedOutputPolicyIgnore,
	})
	return &Party{library, site.Hostname(), key}, err
}

// Ceremony is what the server has to remember between its challenge and the answer.
type Ceremony = webauthn.SessionData

// user has the account's name as its handle. The name thus comes back with a discoverable passkey, and a passkey that
// is made after a reset replaces the useless one in its authenticator.
type user struct {
	name        string
	credentials []webauthn.Credential
}

func (u user) WebAuthnID() []byte                         { return []byte(u.name) }
func (u user) WebAuthnName() string                       { return u.name }
func (u user) WebAuthnDisplayName() string                { return u.name }
func (u user) WebAuthnCredentials() []webauthn.Credential { return u.credentials }

// Works reports whether a passkey was made for this party's host.
func (p *Party) Works(k account.Passkey) bool { return k.Host == p.host }

func (p *Party) descriptors(keys []account.Passkey) (all []protocol.CredentialDescriptor) {
	for _, k := range keys {
		if p.Works(k) {
			all = append(all, protocol.CredentialDescriptor{Type: protocol.PublicKeyCredentialType, CredentialID: k.ID})
		}
	}
	return all
}

// BeginCreate returns the options for navigator.credentials.create.
func (p *Party) BeginCreate(a *account.Account) (options any, c *Ceremony, err error) {
	creation, c, err := p.library.BeginRegistration(user{name: a.Name},
		webauthn.WithExclusions(p.descriptors(a.Credentials.Passkeys)))
	if err != nil {
		return nil, nil, err
	}
	return creation.Response, c, nil
}

// FinishCreate verifies the JSON form of a new credential.
func (p *Party) FinishCreate(name string, c *Ceremony, response string, now time.Time) (account.Passkey, error) {
	parsed, err := protocol.ParseCredentialCreationResponseBytes([]byte(response), anyKeyOrder)
	if err != nil {
		return account.Passkey{}, refused(err)
	}
	if !parsed.Response.AttestationObject.AuthData.Flags.UserVerified() {
		return account.Passkey{}, ErrUnverified
	}
	made, err := p.library.CreateCredential(user{name: name}, *c, parsed)
	if err != nil {
		return account.Passkey{}, refused(err)
	}
	return account.Passkey{
		ID: made.ID, PublicKey: made.PublicKey, Host: p.host, Counter: made.Authenticator.SignCount,
		Synced: made.Flags.BackupState, Created: now.UTC().Truncate(time.Second),
	}, nil
}

// BeginGet returns the options for navigator.credentials.get, and their challenge. Without a name, the browser offers
// the passkeys that it can discover. With one, it gets the ids of that account's passkeys, which security keys without
// storage need. A name without passkeys gets decoys, so that the answer does not tell whether the account exists.
func (p *Party) BeginGet(name string, keys []account.Passkey) (options any, challenge string, err error) {
	assertion, c, err := p.library.BeginDiscoverableLogin()
	if err != nil {
		return nil, "", err
	}
	if name != "" {
		if !slices.ContainsFunc(keys, p.Works) {
			keys = p.decoys(name)
		}
		assertion.Response.AllowedCredentials = p.descriptors(keys)
	}
	return assertion.Response, c.Challenge, nil
}

// decoys returns one or two ids with lengths that authenticators use. They are always the same for a name.
func (p *Party) decoys(name string) (keys []account.Passkey) {
	lengths := [...]int{16, 16, 20, 20, 32, 32, 48, 64}
	random := p.key.Derive("decoy "+name, 3+2*64)
	for i := range 1 + int(random[0])/192 {
		id := random[3+64*i:][:lengths[int(random[1+i])%len(lengths)]]
		keys = append(keys, account.Passkey{ID: id, Host: p.host})
	}
	return keys
}

// Assertion is an authenticator's answer to a challenge. It has not been verified.
type Assertion struct {
	parsed *protocol.ParsedCredentialAssertionData
}

// ParseAssertion reads the JSON form of an assertion.
func ParseAssertion(response string) (Assertion, error) {
	parsed, err := protocol.ParseCredentialRequestResponseBytes([]byte(response), anyKeyOrder)
	if err != nil {
		return Assertion{}, refused(err)
	}
	if !parsed.Response.AuthenticatorData.Flags.UserVerified() {
		return Assertion{}, ErrUnverified
	}
	return Assertion{parsed}, nil
}

// Name returns the account that a discoverable passkey claims to belong to, and "" for other passkeys.
func (a Assertion) Name() string { return string(a.parsed.Response.UserHandle) }

// Verify checks an assertion against the passkeys of an account, and notes the use in the passkey.
func (p *Party) Verify(a *account.Account, challenge string, answer Assertion, now time.Time) error {
	i := slices.IndexFunc(a.Credentials.Passkeys, func(k account.Passkey) bool {
		return p.Works(k) && bytes.Equal(k.ID, answer.parsed.RawID)
	})
	if i < 0 {
		return ErrRefused
	}
	k, data := &a.Credentials.Passkeys[i], answer.parsed.Response.AuthenticatorData
	// The library insists that eligibility for backups never changes, but it does when a platform begins to sync.
	flags := webauthn.CredentialFlags{BackupEligible: data.Flags.HasBackupEligible()}
	owner := user{a.Name, []webauthn.Credential{{ID: k.ID, PublicKey: k.PublicKey, Flags: flags}}}
	c := Ceremony{Challenge: challenge, UserID: owner.WebAuthnID(), UserVerification: protocol.VerificationRequired}
	if _, err := p.library.ValidateLogin(owner, c, answer.parsed); err != nil {
		return refused(err)
	}
	// Many authenticators do not count, and the copies of a synced passkey count separately.
	if k.Counter > 0 && data.Counter <= k.Counter && !flags.BackupEligible {
		return ErrCopied
	}
	k.Counter, k.Synced, k.Used = data.Counter, data.Flags.HasBackupState(), now.UTC().Truncate(time.Second)
	return nil
}

func refused(err error) error { return fmt.Errorf("%w: %v", ErrRefused, err) }
