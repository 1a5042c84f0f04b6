package main

import (
	"encoding/base64"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/credentials"
)

func TestNoErrorShowsASecretInPlaceOfAPath(t *testing.T) {
	const token = "q0Zx8KdVn3RtYw1LpBe7HsUj5Ma2CfGi4ONo6TkXE"
	text := credentials.Files{credentials.Identity: []byte(strings.Repeat(token, 10))}.Marshal()
	secrets := []string{
		token, string(text), base64.StdEncoding.EncodeToString(text), "AGE-SECRET-KEY-1" + strings.ToUpper(token),
		"-----BEGIN PRIVATE KEY-----\n" + token + "\n-----END PRIVATE KEY-----\n",
	}
	piece := regexp.MustCompile(`[A-Za-z0-9]{16}`)
	t.Chdir(t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv(credentials.Variable, "")
	for _, line := range []string{
		"--context @ status", "$SEALMQ_CONTEXT status -o json", "service apply @", "server --config @",
		"sidecar --token-file @", "backup drill --key @ --kit missing", "backup drill --kit @ --key missing",
		"erasure verify @", "service update missing --from @",
	} {
		for _, secret := range secrets {
			args := strings.Fields(line)
			t.Setenv("SEALMQ_CONTEXT", "")
			if name, isVariable := strings.CutPrefix(args[0], "$"); isVariable {
				t.Setenv(name, secret)
				args = args[1:]
			}
			for i := range args {
				args[i] = strings.ReplaceAll(args[i], "@", secret)
			}
			var output strings.Builder
			exit := run(t.Context(), args, strings.NewReader(""), &output, &output)
			isShown := func(part string) bool { return strings.Contains(output.String(), part) }
			if exit == 0 || slices.ContainsFunc(piece.FindAllString(secret, -1), isShown) {
				t.Errorf("%s with %.20q: exit code %d, %.200s", line, secret, exit, &output)
			}
		}
	}
}

func TestErrorKeepsItsReasonBesideAPathThatLooksLikeAToken(t *testing.T) {
	const name = "0b1f6a52-7c3e-4d09-9e21-5a8c4f7d3b60"
	t.Chdir(t.TempDir())
	var output strings.Builder
	run(t.Context(), []string{"service", "apply", "files/" + name}, strings.NewReader(""), &output, &output)
	if said := output.String(); strings.Contains(said, name) || !strings.Contains(said, "<"+credentials.HiddenPath) {
		t.Error(said)
	}
}
