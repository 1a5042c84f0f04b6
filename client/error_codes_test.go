package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

func TestEveryCodeHasAConstantAndIs(t *testing.T) {
	source := string(surely(os.ReadFile("error.go")))
	for code := wire.CodeOK + 1; int(code) < wire.Codes(); code++ {
		if !strings.Contains(source, fmt.Sprintf(" Code = %q", code)) {
			t.Errorf("%v has no constant", code)
		}
		err := fmt.Errorf("wrapped: %w", ended(context.Canceled, fromCode(code, 0, ""), false))
		if !errors.Is(err, Code(code.String())) || !errors.Is(err, context.Canceled) || errors.Is(err, CodeClosed) {
			t.Errorf("errors.Is is wrong about %v", err)
		}
	}
}
