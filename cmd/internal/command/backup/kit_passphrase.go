package backup

import (
	"errors"
	"io/fs"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/passphrase"
	"github.com/sealmq/sealmq/manage/fail"
)

const kitPassphraseFlag = "`FILE` with the kit's passphrase, or - for stdin (default: prompt)"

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
	parse := passphrase.Parse
	if isNew {
		parse = passphrase.ParseNew
	}
	text, err := parse(raw)
	if err != nil {
		return "", fail.Usage("%s: %v", source, err)
	}
	return string(text), nil
}

func readKitPassphrase(a *cli.App, file string) (raw []byte, err error) {
	if file == "-" {
		raw, err = passphrase.Read(a.Stdin)
	} else {
		raw, err = passphrase.ReadFile(file)
	}
	if failed, is := errors.AsType[*fs.PathError](err); is { // The path may be the passphrase.
		return nil, fail.WithHint(fail.Usage("--passphrase-file: %s", fail.FileReason(failed.Err)),
			"pass a file that contains the passphrase, or pipe the passphrase into --passphrase-file -")
	} else if err != nil {
		return nil, fail.Usage("--passphrase-file %s: %v", file, err)
	}
	return raw, nil
}
