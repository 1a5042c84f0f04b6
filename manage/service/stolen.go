package service

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/identity"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/wire"
)

// The new identity key of a stolen file has two proofs. The former key signs it, so that partners and running programs
// follow as after a rekey. The certificate names it as a replacement, so that it can also take the mailboxes from a
// successor that the thief has made.

// stolenKeyReplacement is one run of [Update.ReplaceStolen].
type stolenKeyReplacement struct {
	Update
	ca       string
	operator *client.Client
	issued   *ca.Certificate
	name     string
	keys     rekey.State
	signer   *ca.Organisation // nil if there is none

	blocked   time.Time
	stolen    [][32]byte // the identity keys that the thief may have
	localKeys bool       // a mailbox keeps its private keys on the service's hosts
}

// ReplaceStolen blocks a service, gives its file a new TLS key and a new identity key, revokes all earlier keys, and
// takes the mailboxes back. After an error, call it again, which replaces the keys once more.
func (u Update) ReplaceStolen(ctx context.Context, ca string, operator *client.Client,
	connect func(client.Options) (*client.Client, error)) error {
	t := &stolenKeyReplacement{Update: u, ca: ca, operator: operator}
	replacing := ctx // Each mailbox has the timeout anew.
	if u.Transfer.Timeout > 0 {
		var cancel context.CancelFunc
		replacing, cancel = context.WithTimeout(ctx, u.Transfer.Timeout)
		defer cancel()
	}
	if err := t.checkFile(replacing); err != nil {
		return err
	}
	if err := t.blockService(replacing); err != nil {
		return fail.NeedsAdmin(operator, err)
	}
	next, err := t.replaceKeys(replacing)
	if err != nil {
		return fail.Advise(err, "%s is blocked. To finish, run this command again", t.name)
	}
	var unsigned error
	if t.signer != nil && !t.signer.CanSign() {
		unsigned = identity.NewUnsignedError(t.signer, next.Name(), next.PublicKey())
	}
	return fail.JoinUnfinished(t.reclaimMailboxes(ctx, connect), unsigned)
}

// checkFile refuses a file whose keys cannot be replaced, before the service is blocked.
func (t *stolenKeyReplacement) checkFile(ctx context.Context) (err error) {
	if t.issued, err = t.findIssued(t.ca); err != nil {
		return err
	}
	if t.issued.Name.Role != pki.Service {
		return fail.Usage("--stolen is for services. Block %s, and then use --new-key", t.issued.Name.Principal())
	}
	if err := t.probeSigningKeys(t.ca, true); err != nil {
		return t.adviseBlocking(err)
	}
	if err := t.readKeys(t.issued.Name.ID); err != nil {
		return err
	}
	if t.signer, err = ca.OpenOrganisation(t.ca); err != nil {
		return err
	}
	if err := t.signer.CheckNotHalfReplaced(); err != nil {
		return t.adviseBlocking(err)
	}
	if !t.Confirmed {
		if _, err := t.checkSignedKey(t.signer, t.name); err != nil { // An unsigned successor may be the thief's.
			return fail.Advise(err, "use the newest copy of the file. If the signed key is the thief's, add --yes")
		}
		if err := refuseRemoved(ctx, t.issued, t.operator); err != nil {
			return err
		}
	}
	return t.saveWithIssued(ctx, t.ca, t.issued, t.operator)
}

// adviseBlocking adds to an error that keeps the keys from being replaced that the service can still be blocked.
func (t *stolenKeyReplacement) adviseBlocking(err error) error {
	hint := cmp.Or(strings.TrimSuffix(fail.Explain(err).Hint, "."), "nothing was changed")
	return fail.Advise(err, "%s. You can shut out the service and the thief without a key: sealmq block %s", hint,
		shell.Quote(t.issued.Name.Principal()))
}

// readKeys reads the file's identity keys. It fails if they have a passphrase, or if the identity's name is not holder.
func (t *stolenKeyReplacement) readKeys(holder string) error {
	name, _, sealed, err := envelope.PublicIdentity(t.Parts[credentials.Identity])
	switch {
	case err != nil:
		return err
	case sealed:
		return fail.Usage("cannot replace an identity key that has a passphrase. Remove that first: "+
			"sealmq --context %s id passphrase --remove", shell.Quote(t.out.Path))
	case name != holder: // Otherwise the file's author could have a key signed for another service.
		return fail.Usage("the identity in %s has another name than its certificate", t.out.Path)
	}
	t.name = name
	t.keys, err = rekey.ReadState(t.Parts)
	return err
}

// blockService blocks the service in the cluster, waits until this machine's clock has passed the block, and notes the
// block in the CA directory.
func (t *stolenKeyReplacement) blockService(ctx context.Context) (err error) {
	if t.blocked, _, err = admin.New(t.operator).Block(ctx, t.name); err != nil {
		return err
	}
	// The block would also cover a certificate from a clock that is behind the cluster's.
	select {
	case <-time.After(time.Until(t.blocked)):
	case <-ctx.Done():
		return fail.Usage("%s is blocked, but this machine's clock is behind the block. Correct it, or run this "+
			"command again after %s", t.name, t.blocked.UTC().Format(time.RFC3339))
	}
	return ca.OpenRegister(t.ca).NoteBlock(t.name, t.blocked)
}

// replaceKeys gives the file a new identity key and a new TLS key, and revokes the earlier ones. It returns the new
// identity.
func (t *stolenKeyReplacement) replaceKeys(ctx context.Context) (*envelope.Identity, error) {
	t.stolen = ca.ListIdentityKeys(t.Parts)
	if err := t.listMailboxKeys(ctx); err != nil {
		return nil, err
	}
	next, err := t.keys.Supersede(t.Parts)
	if err != nil {
		return nil, err
	}
	if err := t.Save(); err != nil {
		return nil, err
	}
	if err := t.signIdentityKey(next); err != nil {
		return nil, err
	}
	replacement := pki.Replacement{Key: next.PublicKey(), Millis: time.Now().UnixMilli()}
	if err := t.replaceTLSKey(t.ca, t.issued, replacement); err != nil {
		return nil, err
	}
	return next, t.revokeKeys(ctx)
}

// listMailboxKeys adds the identity keys of the service's mailboxes to t.stolen, because the thief may have made some
// of them. It also sets t.localKeys.
func (t *stolenKeyReplacement) listMailboxKeys(ctx context.Context) error {
	for box, err := range t.operator.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return err
		}
		if box.Owner != t.name || box.RecordVersion == 0 {
			continue
		}
		t.localKeys = t.localKeys || !slices.Contains(box.Settings, client.KeysSetting(true))
		if box.OwnerKey == [32]byte{} || slices.Contains(t.stolen, box.OwnerKey) {
			continue
		}
		t.say("warning: %s has the key %s, which is not in this file. What was sent to that key cannot be opened: "+
			"see sealmq mailbox show", box.Name, envelope.Fingerprint(box.OwnerKey))
		if len(t.stolen) < wire.RevokedItems/2 { // The thief must not be able to overfill the request.
			t.stolen = append(t.stolen, box.OwnerKey)
		}
	}
	return nil
}

// signIdentityKey has the organisation sign the new key for the service's name, with the former lifetime. It only
// notes the key if the organisation's is not here.
func (t *stolenKeyReplacement) signIdentityKey(next *envelope.Identity) error {
	if !t.signer.CanSign() {
		return t.signer.NoteSuccessorIn(t.Parts)
	}
	before, err := t.signer.Name(next.Name())
	if err != nil {
		return err
	}
	var lifetime time.Duration
	if before != nil {
		lifetime = before.Until.Sub(before.Issued)
	}
	_, err = t.signer.SignName(next.Name(), next.PublicKey(), lifetime)
	return err
}

// revokeKeys revokes all keys from before the block, because the stolen copy may be of any earlier version of the file.
func (t *stolenKeyReplacement) revokeKeys(ctx context.Context) error {
	register := ca.OpenRegister(t.ca)
	for _, c := range register.Of(t.name) {
		if c.Retired || !c.Issued.Before(t.blocked) {
			continue
		}
		if err := c.Retire(t.ca); err != nil {
			return err
		}
	}
	keys, err := register.FindReplacedUnder(t.blocked, t.name, t.signer)
	if err != nil {
		return err
	}
	keys.Drain = false
	keys.TLSKeys = appendMissingKeys(keys.TLSKeys, t.issued.Key())
	keys.IdentityKeys = appendMissingKeys(keys.IdentityKeys, t.stolen...)
	if keys.Successor != nil {
		if err := renewal.GiveStatements(ctx, t.operator, t.signer, [][]byte{keys.Successor}); err != nil {
			return err
		}
	}
	return admin.New(t.operator).RevokeKeys(ctx, keys)
}

func appendMissingKeys(keys [][32]byte, more ...[32]byte) [][32]byte {
	for _, key := range more {
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// reclaimMailboxes connects with the new credentials, and moves the service's mailboxes to the new key. If it cannot,
// the error says how to do that on the service's host.
func (t *stolenKeyReplacement) reclaimMailboxes(ctx context.Context,
	connect func(client.Options) (*client.Client, error)) error {
	unclaimed := func(reason any) error {
		return fail.Unfinished("deploy the file, and take the mailboxes back on a host of the service: sealmq "+
			"--context "+shell.Quote(t.out.Path)+" mailbox reclaim --yes",
			"the keys are replaced, but the mailboxes take no messages yet: %v", reason)
	}
	if t.localKeys {
		return unclaimed("some keep their keys on the service's hosts")
	}
	o := client.FromCredentials(t.Parts.Marshal())
	o.OnEvent = func(e client.Event) {
		if e.Kind == client.EventWarning {
			t.say("warning: %s: %v", cmp.Or(e.Mailbox, t.name), e.Err)
		}
	}
	c, err := connect(o)
	if err != nil {
		return unclaimed(err)
	}
	defer c.Close()
	if _, err := c.ReclaimMailboxesWith(ctx, t.Transfer); err != nil {
		return unclaimed(err)
	}
	return nil
}
