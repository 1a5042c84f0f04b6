package renewal

import (
	"fmt"

	"github.com/sealmq/sealmq/internal/caerr"
)

// newRefusal returns a [caerr.Refused] error with a formatted message.
func newRefusal(format string, args ...any) error {
	return &caerr.Error{Kind: caerr.Refused, Message: fmt.Sprintf(format, args...)}
}
