package sidecar

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/token"
)

// These variables have the text of a token file. Each is read unless its flag names a file.
const (
	tokenVariable       = "SEALMQ_SIDECAR_TOKEN"
	urlTokenVariable    = "SEALMQ_SIDECAR_SQS_URL_TOKEN"
	deployTokenVariable = "SEALMQ_SIDECAR_DEPLOY_TOKEN"
)

func readTokenVariables(cfg *sidecar.Config) error {
	for _, v := range []struct {
		name, file string
		tokens     *[]string
	}{
		{tokenVariable, cfg.TokenFile, &cfg.Tokens},
		{urlTokenVariable, cfg.SQSURLTokenFile, &cfg.SQSURLTokens},
		{deployTokenVariable, cfg.DeployTokenFile, &cfg.DeployTokens},
	} {
		text := os.Getenv(v.name)
		if text == "" || v.file != "" {
			continue
		}
		tokens, ok := token.Parse(text)
		if !ok {
			return fail.Usage("$%s must have one or two lines, each with %d to %d printable ASCII characters and "+
				"no space", v.name, token.MinLength, token.MaxLength)
		}
		*v.tokens = tokens
	}
	return nil
}

// checkAnyToken refuses a sidecar that no request could use.
func checkAnyToken(cfg *sidecar.Config) error {
	if cfg.TokenFile+cfg.SQSURLTokenFile+cfg.DeployTokenFile != "" ||
		len(cfg.Tokens)+len(cfg.SQSURLTokens)+len(cfg.DeployTokens) > 0 {
		return nil
	}
	return fail.WithHint(fail.Usage("the sidecar needs a program or a token"),
		"let it run your application: sealmq sidecar -- PROGRAM\n"+
			"or name any path, and it creates a token there: --token-file sidecar.token")
}

// warnOfMisplacedTokens warns if a token seems to stand in place of the path of its file. It refuses nothing, because a
// file can have such a name. Scripts give files random names, so a path with a directory gets no warning.
func (s *command) warnOfMisplacedTokens() {
	paths := []string{s.config.TokenFile, s.config.DeployTokenFile, s.config.SQSURLTokenFile, s.push.SecretFile}
	for _, pair := range s.push.SecretFor {
		_, path, _ := strings.Cut(pair, "=")
		paths = append(paths, path)
	}
	for _, path := range paths {
		if filepath.Base(path) == path && credentials.MayBeSecret(path) {
			s.config.Log.Warn("the path of a token file looks like a token; a file with that name and another token " +
				"is created. To use your own token, save it in a file, and pass the path")
		}
	}
}
