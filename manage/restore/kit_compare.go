package restore

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/fail"
)

// The signer, the destination, the head and the members of a new kit are the word of the nodes. They are compared with
// what the operator expects, and with the kit that the new one replaces.

// describeKitChanges describes where a kit differs from another, or returns "". It skips what the other leaves empty.
func describeKitChanges(kit, other *backup.Kit) string {
	var changes []string
	compare := func(what, got, want string) {
		if want != "" && got != want {
			changes = append(changes, fmt.Sprintf("the %s %s instead of %s", what, cmp.Or(got, "(none)"), want))
		}
	}
	members := func(k *backup.Kit) string { return strings.Join(slices.Sorted(slices.Values(k.Members)), " ") }
	if other.Signer != (backup.Signer{}) {
		compare("signer", kit.Signer.String(), other.Signer.String())
	}
	compare("destination", kit.Destination, other.Destination)
	compare("nodes", members(kit), members(other))
	if kit.Signer == other.Signer && (kit.Head.Backup < other.Head.Backup || kit.Head.Ledger < other.Head.Ledger) {
		compare("older head", kit.Head.String(), other.Head.String())
	}
	return strings.Join(changes, ", and ")
}

// checkExpected refuses a kit that differs from what the operator expects.
func (k *KitWriter) checkExpected(kit *backup.Kit) (err error) {
	expected := &backup.Kit{Members: k.Members}
	if k.Signer != "" {
		if expected.Signer, err = backup.ParseSigner(k.Signer); err != nil {
			return fail.Usage("--signer: %v", err)
		}
	}
	if k.Destination != "" {
		if expected.Destination, err = ResolveAddress(k.Destination); err != nil {
			return err
		}
	}
	if changes := describeKitChanges(kit, expected); changes != "" {
		return &fail.Error{
			Exit: fail.ExitIntegrity, Code: "kit_foreign", Message: "the nodes report " + changes,
			Hint: "find out whether an operator has changed that. Nothing was written",
		}
	}
	return nil
}

// keepOldKitIfChanged copies the kit that is about to be replaced, if the new one may not lead to the same backups and
// nodes.
func (k *KitWriter) keepOldKitIfChanged(kit, old *backup.Kit) error {
	changes := describeKitChanges(kit, old)
	if changes == "" {
		return nil
	}
	kept := fmt.Sprintf("%s.%s-%.4s", k.File, old.Made.Format(time.DateOnly), rand.Text())
	if err := checkKitPlace(kept, k.CA, kit); err != nil {
		return err
	}
	sealed, err := os.ReadFile(k.File)
	if err == nil {
		err = durable.Create(kept, sealed, 0o600)
	}
	if err != nil {
		return fail.WithHint(fail.Usage("cannot keep a copy of the old kit: %v", err), unwritableHint)
	}
	k.Warn(fmt.Sprintf("warning: the nodes report %s. The old kit is kept as %s. Delete it only if an operator "+
		"has made that change", changes, kept))
	return nil
}
