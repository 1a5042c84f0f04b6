package fail

import (
	"errors"

	"github.com/sealmq/sealmq/manage/ca"
)

// Signing adds advice to an error of the organisation that the user can resolve. It returns other errors unchanged.
func Signing(err error) error {
	switch {
	case errors.Is(err, ca.ErrNoOrgKey):
		return NotFound("run the command where the key is, or pass its directory with --ca DIR", "%v", err)
	case errors.As(err, new(*ca.NestedError)):
		return WithHint(Usage("%v", err), "choose a name that lies below no other")
	}
	return err
}
