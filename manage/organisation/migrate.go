package organisation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
)

// A migration brings a running cluster to signed names, and can be repeated. It signs only the keys that it finds on
// this machine. What a node says can keep a key from being signed, or become a command for a person to judge.
//
// The time of the enforcement is set last. Until then, clients of version 0.7.0 accept the services that are not signed
// yet, and every message that these store is older than that time, so the receivers' pins open it.

// Migrate signs the services on this machine, renews the certificates so that they name the organisation, and returns
// what is left to sign. If that is anything, it also returns an error with exit code 9. The status is nil offline, and
// for a partner without CAs.
func (o *Operator) Migrate(ctx context.Context, found *ca.Organisation) (*api.OrganisationStatus, error) {
	if !ca.HasAuthorities(o.Dir) || o.Offline {
		return nil, o.migrateFiles(ctx, found)
	}
	if err := o.newRenewal().NoteBlocks(ctx); err != nil { // A blocked service must not get a present key.
		return nil, err
	}
	unrenewed := o.putKeyIntoUse(ctx, found, false)
	if unrenewed == nil {
		if err := o.giveEarlierKeys(ctx, found); err != nil {
			return nil, err
		}
	} else if fail.Explain(unrenewed).Exit != fail.ExitPartial {
		return nil, unrenewed
	}
	names, err := o.readNames(ctx, found)
	if err != nil {
		return nil, cmp.Or(unrenewed, err)
	}
	if first, second := org.FindRivals(names.Statements); first != nil && !tree.IsDevelopment(o.Dir) {
		o.Warn(fmt.Sprintf("warning: %s and %s have overlapping titles, so either can read the other's messages. "+
			"Unless they are meant to share, run one of these:\n  %s\n  %s", first.Subject, second.Subject,
			renewal.WithdrawCommand(first), renewal.WithdrawCommand(second)))
	}
	left := cmp.Or(unrenewed, o.checkAllSigned(found, names))
	if left == nil && found.Enforced.IsZero() {
		if names, err = o.enforce(ctx, found); err != nil {
			return nil, err
		}
	}
	status, err := o.describeStatus(found, names)
	if err != nil {
		return nil, cmp.Or(left, err)
	}
	return &status, cmp.Or(left, checkAllRenewed(names))
}

// migrateFiles does the part of a migration that needs no list from the cluster.
func (o *Operator) migrateFiles(ctx context.Context, found *ca.Organisation) error {
	if err := o.putKeyIntoUse(ctx, found, false); err != nil {
		return err
	}
	if ca.HasAuthorities(o.Dir) && found.Enforced.IsZero() {
		return newUnfinishedError("the cluster was not asked what is left to sign")
	}
	return nil
}

// giveEarlierKeys lets the stored messages of the blocked, retired and rekeyed services on this machine be opened.
func (o *Operator) giveEarlierKeys(ctx context.Context, found *ca.Organisation) error {
	keys, err := found.FindEarlierKeys(ca.OpenRegister(o.Dir))
	if err != nil || len(keys) == 0 {
		return err
	}
	return o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		given, err := renewal.GiveEarlierKeys(ctx, c, found, keys)
		for _, s := range given {
			o.Say("signed a former key of %s for its stored messages", s.Subject)
		}
		return fail.NeedsAdmin(c, err)
	})
}

// checkAllSigned returns an error if a name or a title is neither signed nor given up.
func (o *Operator) checkAllSigned(found *ca.Organisation, names *doctor.Names) error {
	certificates := ca.OpenRegister(o.Dir)
	isGivenUp := func(name string) bool {
		signed, _ := found.Name(name)
		return found.HasLeft(name, certificates) || signed == nil && found.WasWithdrawn(name)
	}
	unsigned, untitled := 0, 0
	for _, name := range names.Unsigned() {
		if !isGivenUp(name) {
			unsigned++
		}
	}
	for _, u := range names.Untitled {
		if !u.Blocked && !isGivenUp(u.Owner) && !found.WasEnded(u.Owner, u.Resource) {
			untitled++
		}
	}
	if unsigned+untitled == 0 {
		return nil
	}
	return newUnfinishedError("%d service(s) are not signed and %d title(s) are missing, so clients refuse their "+
		"messages", unsigned, untitled)
}

// checkAllRenewed returns an error if the newest certificate of a service does not name the organisation's key.
func checkAllRenewed(names *doctor.Names) error {
	if outdated := len(names.Unmigrated()) + len(names.OutdatedTemporary()); outdated > 0 {
		return newUnfinishedError("%d service(s) need a new certificate", outdated)
	}
	return nil
}

func newUnfinishedError(format string, args ...any) error {
	return &fail.Error{Exit: fail.ExitPartial, Code: "partial", Message: fmt.Sprintf(format, args...),
		Hint: "run the commands that sealmq org status lists. To give a service up, end its access: sealmq block " +
			"NAME\nthen run again: sealmq org init"}
}

// enforce ends the migration, puts its time into all certificates, and returns the names as they are then.
func (o *Operator) enforce(ctx context.Context, found *ca.Organisation) (*doctor.Names, error) {
	if err := found.Enforce(); err != nil {
		return nil, err
	}
	if err := o.renewAndUpload(ctx, found); err != nil {
		return nil, err
	}
	o.Say("run sealmq service update on each credentials file, and copy other read-only certificates from ca/issued")
	return o.readNames(ctx, found)
}

// SignEarlier signs a key that a person has confirmed, only for the messages that it has stored so far.
func (o *Operator) SignEarlier(ctx context.Context, found *ca.Organisation, name string, key [32]byte,
) (s *org.Statement, err error) {
	confirmed := ca.EarlierKey{Name: name, Key: key, Until: time.Now()}
	if o.Offline { // The upload checks for an erasure and a revocation.
		s, err = found.SignEarlier(confirmed)
	} else {
		err = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
			s, err = renewal.GiveEarlierKey(ctx, c, found, confirmed)
			return fail.NeedsAdmin(c, err)
		})
	}
	if err != nil {
		return nil, explainRefusedKey(err, confirmed)
	}
	until, err := found.FindCoveredUntil(s)
	if err != nil {
		return nil, err
	}
	o.Say("this key of %s counts for the messages that were stored by %s", name, api.Time(until))
	if o.Offline {
		o.Say(renewal.UploadAdvice)
	}
	return s, nil
}

// explainRefusedKey says what remains for the messages of an erased or withdrawn name, or of a revoked key. It returns
// other errors unchanged.
func explainRefusedKey(err error, k ca.EarlierKey) error {
	consent := fmt.Sprintf("a receiver that trusts these messages can pin the key in place of any other with sealmq "+
		"trust add, and run: sealmq trust allow-earlier %s %x", k.Name, k.Key)
	switch {
	case errors.Is(err, renewal.ErrKeyRevoked):
		return fail.Exists(k.Name+": "+err.Error(), "a thief may have sent its messages. If not, "+consent)
	case errors.Is(err, renewal.ErrNameErased):
		return fail.Exists(k.Name+": "+err.Error(), consent)
	case errors.As(err, new(*admin.WithdrawnError)):
		return fail.Exists(k.Name+": the name was withdrawn, and the cluster takes no earlier key for it", consent)
	}
	return err
}

// uploadConfirmedKeys gives the cluster the keys that were signed for their earlier messages, if it lacks them.
func (o *Operator) uploadConfirmedKeys(ctx context.Context, found *ca.Organisation) error {
	keys, err := found.ListConfirmedKeys()
	if err != nil || len(keys) == 0 || o.Offline {
		return err
	}
	return o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		_, err := renewal.GiveEarlierKeys(ctx, c, found, keys)
		return fail.NeedsAdmin(c, err)
	})
}
