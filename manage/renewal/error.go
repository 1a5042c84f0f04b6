package renewal

import (
	"fmt"

	"github.com/sealmq/sealmq/manage/ca"
)

// newRefusal returns a [ca.Refused] error with a formatted message.
func newRefusal(format string, args ...any) error {
	return &ca.Error{Kind: ca.Refused, Message: fmt.Sprintf(format, args...)}
}
