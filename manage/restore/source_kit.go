package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
)

// FollowKit lets the kit stand in for the destination, the signer and the head, where those are not set.
func (s *Source) FollowKit() {
	if ca := destination.CAFile(s.From); s.From == "" || ca != "" && ca == destination.CAFile(s.Kit.Destination) {
		s.storeCA = s.Kit.StoreCA
	}
	s.From = cmp.Or(s.From, withOwnCredentials(s.Kit.Destination))
	s.Signer = cmp.Or(s.Signer, s.Kit.Signer.String())
	var least backup.Head
	if s.HasKitSigner() {
		least = s.Kit.Head
	}
	if s.Head == "" {
		s.Head, s.IsLowerBound = least.String(), true
		return
	}
	given, _ := backup.ParseHead(s.Head) // refused later if it is wrong
	if given.Backup > 0 && !strings.Contains(s.Head, ".") {
		given.Ledger = least.Ledger
		s.Head = given.String()
	}
	s.IsLowerBound = given.Backup < max(least.Backup, 1) || given.Ledger < least.Ledger
}

// withOwnCredentials removes the nodes' source of credentials from an S3 address, if this process has credentials in
// its environment.
func withOwnCredentials(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "s3" || os.Getenv("AWS_ACCESS_KEY_ID") == "" {
		return address
	}
	options := u.Query()
	if !options.Has("profile") && !options.Has("credentials") {
		return address
	}
	options.Del("profile")
	options.Del("credentials")
	u.RawQuery = options.Encode()
	return u.String()
}

// HasKitSigner reports whether there is a kit, and the backups that are read are those of its signer.
func (s *Source) HasKitSigner() bool {
	signer, _ := backup.ParseSigner(s.Signer)
	return s.Kit != nil && signer == s.Kit.Signer
}

// CheckKitIsCurrent refuses a kit that the running cluster has outdated. The head is then the cluster's, unless
// keepHead is set. A cluster that does not answer causes only a warning. So does a context that is unusable or belongs
// to another cluster, unless the operator has named it.
func (s *Source) CheckKitIsCurrent(ctx context.Context, loadContext func() (*client.Context, error),
	named, keepHead bool) error {
	digest, err := digestKit(s.Kit)
	if err != nil {
		return s.newUnusableKitError(err)
	}
	c, err := loadContext()
	if err == nil && c.Cluster != fmt.Sprintf("%x", s.Kit.Cluster) {
		err = s.newForeignKitError("the context belongs to", c.Cluster,
			"use the kit of that cluster, or do not specify a context")
	}
	if err != nil && named {
		return err
	}
	var now *admin.Status
	if err == nil {
		now, err = s.askStatus(ctx)
	}
	var rules *org.Membership
	if err == nil {
		rules, err = s.askMembership(ctx)
	}
	const hint = "replace the kit on the host that has the CAs: sealmq backup kit --out FILE --yes"
	switch {
	case err != nil:
		s.Warn(fmt.Sprintf("warning: could not compare the kit with the running cluster: %v", err))
		return ctx.Err()
	case now.Backups.Signer == "":
		return s.newOutdatedKitError("the cluster has since been restored and has no backups",
			"configure backups with sealmq backup init, then "+hint)
	}
	if because := doctor.KitOutdated(digest, now, rules); because != "" {
		return s.newOutdatedKitError(because, hint)
	}
	s.Asked = true
	if !keepHead {
		s.Head, s.IsLowerBound = api.BackupHead(now.Backups).String(), false
	}
	return nil
}

// checkKitFits returns an error if the kit belongs to other backups than those at the destination. found is the error
// of the search for them, and is returned if it says nothing about the kit.
func (s *Source) checkKitFits(found error) error {
	switch {
	case errors.Is(found, backup.ErrForeign) && s.HasKitSigner():
		return &fail.Error{
			Exit: fail.ExitIntegrity, Code: "kit_foreign",
			Message: fmt.Sprintf("%s is outdated or belongs to another cluster: %s has no backups from its signer %s",
				s.KitFile, destination.Shown(s.From), s.Signer),
			Hint: fmt.Sprintf("the kit belongs to cluster %x and was created at %s. Use a newer kit, or pass the "+
				"destination of its backups with --from\nsealmq backup ls --from DESTINATION --signers lists the "+
				"signers at a destination", s.Kit.Cluster, api.Time(s.Kit.Made)),
		}
	case found != nil:
		return found
	case s.Series.Cluster != s.Kit.Cluster:
		return s.newForeignKitError("the backups belong to", fmt.Sprintf("%x", s.Series.Cluster),
			"use the kit of that cluster")
	}
	return nil
}

// newForeignKitError returns the error for a kit of the wrong cluster. other says what belongs to cluster instead, such
// as "the backups belong to".
func (s *Source) newForeignKitError(other, cluster, hint string) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "kit_foreign", Hint: hint,
		Message: fmt.Sprintf("%s belongs to cluster %x, but %s %s", s.KitFile, s.Kit.Cluster, other, cluster)}
}

// newOutdatedKitError returns the error for a kit that no longer matches its cluster, with the reason and a hint.
func (s *Source) newOutdatedKitError(because, hint string) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "kit_outdated", Hint: hint,
		Message: fmt.Sprintf("the kit %s, created at %s, is outdated because %s", s.KitFile, api.Time(s.Kit.Made),
			because)}
}

// newUnusableKitError returns the error for a kit that opens, but whose CAs cannot sign for its cluster.
func (s *Source) newUnusableKitError(err error) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "kit_damaged", Hint: kitHint,
		Message: fmt.Sprintf("the CAs in %s cannot be used: %v", s.KitFile, err)}
}
