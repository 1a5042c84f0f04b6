package sidecar_test

import (
	"os"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/test/harness"
)

func TestRemovedTokenIsRefused(t *testing.T) {
	var file string
	b := newBench(t, func(c *sidecar.Config) { file = c.TokenFile })
	b.want(200, "POST", messages, "x")
	next := strings.Repeat("next", 12)
	b.ok(os.WriteFile(file, []byte(next+"\n"), 0o600))
	harness.Eventually(b.T, "the sidecar accepts the next token", func() bool {
		answer, _ := b.Do("GET", "/metrics", nil, "Authorization", "Bearer "+next)
		return answer.StatusCode == 200
	})
	b.refused(b.Token)
}
