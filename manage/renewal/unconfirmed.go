package renewal

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/caerr"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/local"
)

// CheckConfirmed says so if statements from a backup wait for an operator. Once one of them is due for renewal, it
// returns an error instead. signer may be nil.
func CheckConfirmed(signer *local.Organisation, say func(format string, args ...any)) error {
	if !signer.CanSign() {
		return nil
	}
	if signer.IsFromKit() {
		return &caerr.Error{Kind: caerr.Unconfirmed, Message: local.ErrUnconfirmed.Error()}
	}
	waiting, _, err := signer.Unconfirmed()
	if err != nil || len(waiting) == 0 {
		return err
	}
	if slices.ContainsFunc(waiting, func(s *org.Statement) bool { return s.Due(time.Now()) }) {
		return &caerr.Error{Kind: caerr.Unconfirmed, Message: local.ErrUnconfirmed.Error()}
	}
	say("%v", local.ErrUnconfirmed)
	return nil
}
