// Package account reads and changes the accounts of people in the cluster. The nodes store the credentials of an
// account sealed with web.key, and bound to its name and id. Every change is a compare-and-set, so replicas of
// sealmq-web need no other coordination.
package account

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// The errors of [Account.CheckInvitation].
var (
	ErrNoInvitation = errors.New("the invitation is wrong, or has been used or replaced")
	ErrExpired      = errors.New("the invitation has expired")
)

// Account is an account with its opened credentials.
type Account struct {
	wire.Account
	Credentials Credentials
}

// RoleName returns "operator" or "viewer".
func (a *Account) RoleName() string {
	if a.Role == wire.RoleOperator {
		return "operator"
	}
	return "viewer"
}

// CheckInvitation checks the secret of an invitation. It does not use the invitation up.
func (a *Account) CheckInvitation(secret string, now time.Time) error {
	switch sum := sha256.Sum256([]byte(secret)); {
	case subtle.ConstantTimeCompare(sum[:], a.Invitation[:]) != 1:
		return ErrNoInvitation
	case now.UnixMilli() >= a.InvitedUntilMillis:
		return ErrExpired
	}
	return nil
}
