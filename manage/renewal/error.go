package renewal

import (
	"fmt"

	"github.com/sealmq/sealmq/internal/caerr"
)

func newRefusal(format string, args ...any) error {
	return &caerr.Error{Kind: caerr.Refused, Message: fmt.Sprintf(format, args...)}
}
