package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"golang.org/x/text/unicode/norm"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

const (
	kitPassphraseLeast = 12      // characters
	kitPassphraseMost  = 4 << 10 // bytes of its file
	kitPassphraseFlag  = "`FILE` with the kit's passphrase, or - for stdin (default: prompt)"
)

// kitPassphrase reads the passphrase of a kit from the file of --passphrase-file, or else from the terminal. A new one
// has to be long enough, and is asked for twice.
func kitPassphrase(a *cli.App, file string, isNew bool) (string, error) {
	read, source := func() ([]byte, error) { return readKitPassphrase(a, file) }, "--passphrase-file "+file
	if file == "" {
		source, read = "the passphrase", func() ([]byte, error) {
			return cli.AskSecret("passphrase of the kit: ", isNew,
				"cannot prompt for the kit's passphrase without a terminal: use --passphrase-file FILE")
		}
	}
	raw, err := read()
	if err != nil {
		return "", err
	}
	text, err := parseKitPassphrase(raw, isNew)
	if err != nil {
		return "", fail.Usage("%s: %v", source, err)
	}
	return text, nil
}

// parseKitPassphrase returns the same text however an editor, a shell or a keyboard has encoded it. Years may lie
// between the two times that it is typed.
func parseKitPassphrase(raw []byte, isNew bool) (string, error) {
	if len(raw) > kitPassphraseMost {
		return "", fmt.Errorf("has more than %d bytes", kitPassphraseMost)
	}
	decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	line := strings.Trim(string(decoded), "\r\n")
	text := norm.NFC.String(strings.TrimSpace(line))
	switch {
	case err != nil || !utf8.ValidString(line) || strings.ContainsAny(line, "\x00\ufffd"):
		return "", errors.New("is not UTF-8 text")
	case text == "":
		return "", errors.New("is empty")
	case strings.ContainsAny(text, "\r\n"):
		return "", errors.New("has more than one line")
	case isNew && strings.TrimSpace(line) != line:
		return "", errors.New("has leading or trailing white space: remove it")
	case isNew && utf8.RuneCountInString(text) < kitPassphraseLeast:
		return "", fmt.Errorf("has fewer than %d characters", kitPassphraseLeast)
	}
	return text, nil
}

func readKitPassphrase(a *cli.App, file string) (raw []byte, err error) {
	from := a.Stdin
	if file != "-" {
		f, info, err := parse.OpenRegular(file)
		if failed, is := errors.AsType[*fs.PathError](err); is { // The path may be the passphrase.
			err = failed.Err
		}
		if err != nil {
			return nil, fail.WithHint(fail.Usage("--passphrase-file: %s", fail.FileReason(err)),
				"pass a file that contains the passphrase, or pipe the passphrase into --passphrase-file -")
		}
		defer f.Close()
		if from = f; durable.Exposed(file, info) {
			return nil, fail.Usage("--passphrase-file %s: is readable by other users (mode %04o); %s", file,
				info.Mode().Perm(), durable.HowToProtect(file, 0o600))
		}
	}
	if raw, err = io.ReadAll(io.LimitReader(from, kitPassphraseMost+1)); err != nil {
		return nil, fail.Usage("--passphrase-file %s: %s", file, fail.FileReason(err))
	}
	return raw, nil
}
