package renewal

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/wire"
)

// A key that is replaced under a block is revoked, so that it does not return with an unblock. The commands that
// replace a key do that at once. Every renewal and every unblock makes up for those that could not reach the cluster.

// ErrOffline is why a command that only writes files revokes nothing.
var ErrOffline = errors.New("the cluster was not contacted")

// RevokeReplaced revokes the keys of a principal that a CA directory has replaced under its present block, and returns
// them. It does nothing for a client that may not list the blocks.
func RevokeReplaced(ctx context.Context, c *client.Client, caDir, principal string) (keys wire.KeyRevoke, err error) {
	blocks, err := client.Collect(admin.New(c).Blocks(ctx))
	if errors.Is(err, client.CodePermissionDenied) {
		return keys, nil
	}
	i := slices.IndexFunc(blocks, func(b admin.Block) bool { return b.Principal == principal })
	if i < 0 {
		return keys, err
	}
	signer, err := ca.OpenOrganisation(caDir)
	if err != nil {
		return keys, err
	}
	keys, err = ca.OpenRegister(caDir).FindReplacedUnder(blocks[i].Before, principal, signer)
	if err != nil || isEmpty(keys) {
		return keys, err
	}
	return keys, admin.New(c).RevokeKeys(ctx, keys)
}

// maxKeysNoted limits the keys that one block notes, so that a thief cannot overfill a revocation with its own.
const maxKeysNoted = 32

// NoteBlockedKeys notes the identity keys of a service's mailboxes as older than the block that it has just got. The CA
// machine may never see these keys otherwise: the service may have been rekeyed on another host.
//
// It has to list all mailboxes of the cluster. It uses only half the time of ctx, and notes what it has found by then.
func NoteBlockedKeys(ctx context.Context, c *client.Client, caDir, name string, block time.Time) error {
	if findSignedKey(caDir, name) == [32]byte{} {
		return nil
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	keys := map[[32]byte]bool{}
	var unlisted error
	for box, err := range c.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			unlisted = err
			break
		}
		if box.Owner == name && box.OwnerKey != [32]byte{} && len(keys) < maxKeysNoted {
			keys[box.OwnerKey] = true
		}
	}
	err := ca.NoteIdentityKeys(caDir, name, block.Add(-time.Millisecond), slices.Collect(maps.Keys(keys)))
	return cmp.Or(err, unlisted)
}

// isEmpty reports whether a revocation names no key.
func isEmpty(keys wire.KeyRevoke) bool { return len(keys.TLSKeys)+len(keys.IdentityKeys) == 0 }

// RevokeReplaced is like the function [RevokeReplaced], but connects with the CAs and needs no operator.
func (r *Renewal) RevokeReplaced(ctx context.Context, principal string) (keys wire.KeyRevoke, err error) {
	if r.Offline {
		return keys, ErrOffline
	}
	r.register = ca.OpenRegister(r.CA)
	if r.signer, err = ca.OpenOrganisation(r.CA); err != nil {
		return keys, err
	}
	if r.cluster, err = r.reachCluster(); err != nil {
		return keys, err
	}
	defer r.cluster.close()
	if !r.cluster.isReachable(ctx) {
		return keys, errUnreachable
	}
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	var page wire.PrincipalListReply
	err = r.cluster.call(ctx, &wire.PrincipalList{Limit: 1, Only: principal}, &page)
	if err != nil || len(page.Items) == 0 {
		return keys, err
	}
	return r.revokeUnder(ctx, page.Items[0].BlockedMillis, principal)
}

// FinishReplacement revokes the keys of a plan that a command has replaced under a block, or tells the operator that
// they still work.
func (r *Renewal) FinishReplacement(ctx context.Context, plan Replacement) {
	plan = plan.WithoutKept(r.CA)
	if plan.IsEmpty() {
		return
	}
	revoked, err := r.RevokeReplaced(ctx, plan.Principal)
	plan.Report(r.Say, revoked, err)
}

// revokeFormerKeys revokes the keys that a run with new keys has retired, if they were replaced under a block. It tells
// the operator which of them still work.
func (r *Renewal) revokeFormerKeys(ctx context.Context, former []*ca.Certificate) {
	for _, c := range former {
		if c.Retired && c.Name.Role != pki.Node {
			online := *r
			revoked, err := online.RevokeReplaced(ctx, c.Name.Principal())
			Replacement{Principal: c.Name.Principal(), TLSKey: c.Key()}.Report(r.Say, revoked, err)
		}
	}
}

// revokeAllReplaced revokes what was replaced under any of the surveyed blocks.
func (r *Renewal) revokeAllReplaced(ctx context.Context) {
	if r.surveyed == nil {
		return
	}
	for _, principal := range slices.Sorted(maps.Keys(r.surveyed.blocks)) {
		_, err := r.revokeUnder(ctx, r.surveyed.blocks[principal], principal)
		if err != nil {
			r.report.addOutcome("the replaced keys of "+principal, err)
		}
		if errors.Is(err, errUnreachable) {
			return
		}
	}
}

// revokeUnder revokes the keys of a principal that were replaced under its block at blockMillis, and returns them. It
// does nothing if blockMillis is 0.
func (r *Renewal) revokeUnder(ctx context.Context, blockMillis int64, principal string,
) (keys wire.KeyRevoke, err error) {
	if blockMillis == 0 {
		return keys, nil
	}
	keys, err = r.register.FindReplacedUnder(time.UnixMilli(blockMillis), principal, r.signer)
	if err != nil || isEmpty(keys) {
		return keys, err
	}
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	return keys, r.cluster.call(ctx, &keys, new(wire.Done))
}

// retireIfRevoked retires a certificate whose renewal the cluster has refused, unless a block explains the refusal. Its
// key is then revoked, which a directory from an older kit does not know.
func (r *Renewal) retireIfRevoked(ctx context.Context, c *ca.Certificate) error {
	if r.surveyed == nil {
		return nil
	}
	var page wire.PrincipalListReply // The block may be newer than the survey.
	if err := r.cluster.call(ctx, &wire.PrincipalList{Limit: 1, Only: c.Name.Principal()}, &page); err != nil {
		return err
	}
	if len(page.Items) > 0 && c.Issued.UnixMilli() < page.Items[0].BlockedMillis {
		return nil
	}
	if err := c.NoteRevoked(r.CA); err != nil {
		return err
	}
	r.Say("the cluster has revoked a key of %s, so its certificate is now retired: %s", c.Name.Principal(), c.Copy)
	return nil
}

// Replacement names the keys of a principal that a command has just replaced.
type Replacement struct {
	Principal   string
	TLSKey      [32]byte // its SHA-256; zero if no TLS key was replaced
	IdentityKey [32]byte // zero if no signed identity key was replaced
}

const stolenAdvice = "if a credentials file was stolen, replace and revoke all its keys: " +
	"sealmq service update FILE --stolen"

// Report tells the operator which of the keys still work, given the results of [RevokeReplaced].
func (p Replacement) Report(say func(format string, args ...any), revoked wire.KeyRevoke, err error) {
	if err != nil {
		say("no key was revoked: %v. The earlier files of %s work unless they are blocked. If they are, run sealmq "+
			"renew here before any unblock", err, p.Principal)
		if p.IdentityKey != [32]byte{} {
			say(stolenAdvice)
		}
		return
	}
	if slices.Contains(revoked.TLSKeys, p.TLSKey) {
		say("the former TLS key of %s was replaced under a block, and is revoked for good", p.Principal)
	} else if p.TLSKey != [32]byte{} {
		say("the earlier files of %s still work until their certificate expires. If they were stolen, see "+
			"docs/operating/access-control.md#revoke-access", p.Principal)
	}
	if slices.Contains(revoked.IdentityKeys, p.IdentityKey) {
		say("the former identity key of %s was replaced under a block, and is revoked for good", p.Principal)
	} else if p.IdentityKey != [32]byte{} {
		say("nothing was revoked for the change of the identity key: the earlier files of %s can still send with the "+
			"former identity key for a day", p.Principal)
		say(stolenAdvice)
	}
}

// PlanReplacement returns the keys that a principal has in a CA directory, before a command replaces them.
func PlanReplacement(caDir, principal string) Replacement {
	p := Replacement{Principal: principal, IdentityKey: findSignedKey(caDir, principal)}
	for _, c := range ca.OpenRegister(caDir).Of(principal) {
		if !c.Retired {
			p.TLSKey = c.Key()
		}
	}
	return p
}

// findSignedKey returns the identity key that the organisation in caDir has signed for a name, or zero. It ignores
// errors, because the command that replaces a key reports a damaged directory.
func findSignedKey(caDir, name string) [32]byte {
	if signer, _ := ca.OpenOrganisation(caDir); signer != nil {
		if signed, _ := signer.Name(name); signed != nil {
			return signed.Key
		}
	}
	return [32]byte{}
}

// WithoutKept leaves out the keys of a plan that the directory still has as current.
func (p Replacement) WithoutKept(caDir string) Replacement {
	isRetired := func(c *ca.Certificate) bool { return c.Retired && c.Key() == p.TLSKey }
	if !slices.ContainsFunc(ca.OpenRegister(caDir).Of(p.Principal), isRetired) {
		p.TLSKey = [32]byte{}
	}
	if findSignedKey(caDir, p.Principal) == p.IdentityKey {
		p.IdentityKey = [32]byte{}
	}
	return p
}

// IsEmpty reports whether no key was replaced.
func (p Replacement) IsEmpty() bool { return p == Replacement{Principal: p.Principal} }
