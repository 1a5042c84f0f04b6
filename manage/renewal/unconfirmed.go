package renewal

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
)

// CheckConfirmed says so if statements from a backup wait for an operator. Once one of them is due for renewal, it
// returns an error instead. signer may be nil.
func CheckConfirmed(signer *ca.Organisation, say func(format string, args ...any)) error {
	if !signer.CanSign() {
		return nil
	}
	if signer.IsFromKit() {
		return &ca.Error{Kind: ca.Unconfirmed, Message: ca.ErrUnconfirmed.Error()}
	}
	waiting, _, err := signer.Unconfirmed()
	if err != nil || len(waiting) == 0 {
		return err
	}
	if slices.ContainsFunc(waiting, func(s *org.Statement) bool { return s.Due(time.Now()) }) {
		return &ca.Error{Kind: ca.Unconfirmed, Message: ca.ErrUnconfirmed.Error()}
	}
	say("%v", ca.ErrUnconfirmed)
	return nil
}
