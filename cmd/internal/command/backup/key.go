package backup

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const keyHelp = `Generates a post-quantum age key. The private key is written to FILE and the public key
to FILE.pub. Pass the public key to "sealmq backup init --recipient". Keep FILE
off-site, and never on a node.

Keys from "age-keygen -pq" also work. Classic age keys cannot be mixed with post-quantum
keys, because a backup is only as secure as its weakest key. SSH keys and age plugins
are not supported.`

func newKeyNew(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "new FILE", Short: "Generate a key that decrypts backups", Long: keyHelp, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			file, recipient, err := backup.NewKey()
			if err != nil {
				return err
			}
			d := api.BackupKey{Kind: "BackupKey", Key: args[0], Recipient: args[0] + ".pub",
				Fingerprint: backup.FingerprintOf(recipient).String()}
			if err = durable.Create(d.Key, file, 0o600); err == nil {
				if err = durable.Create(d.Recipient, []byte(recipient+"\n"), 0o644); err != nil {
					os.Remove(d.Key)
				}
			}
			if errors.Is(err, fs.ErrExist) {
				return fail.Exists(d.Key+" or its .pub file already exists",
					"choose another name: backups may need the existing key")
			} else if err != nil {
				return fail.Usage("%s: %s", d.Key, fail.FileReason(err))
			}
			return a.Out.Document(d)
		},
	}
}

// keyLines returns the lines of a file of keys, without comments.
func keyLines(r io.Reader) (lines []string, err error) {
	text, err := textfile.Read("", r, textfile.MaxBytes)
	for line := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	if err == nil && len(lines) == 0 {
		err = errors.New("contains no key")
	}
	return lines, err
}

func keyFileLines(flag, path string) ([]string, error) {
	if upper := strings.ToUpper(path); strings.Contains(upper, "AGE-SECRET-KEY-") ||
		strings.HasPrefix(upper, "AGE-PLUGIN-") {
		return nil, fail.Usage("%s: do not pass a private key on the command line, where other users can see it", flag)
	}
	f, err := os.Open(path)
	var lines []string
	if err == nil {
		defer f.Close()
		lines, err = keyLines(f)
	}
	if err != nil {
		return nil, fail.Usage("%s %s: %s", flag, path, fail.FileReason(err))
	}
	return lines, nil
}

// readRecipients reads the values of --recipient, and checks them here: a private key must not reach the cluster.
func readRecipients(values []string) (recipients []string, err error) {
	for _, value := range values {
		lines := []string{value}
		isKey := strings.HasPrefix(value, "age1") || strings.HasPrefix(value, "ssh-") && strings.Contains(value, " ")
		if _, missing := os.Stat(value); missing == nil || !isKey {
			if lines, err = keyFileLines("--recipient", value); err != nil {
				return nil, err
			}
		}
		recipients = append(recipients, lines...)
	}
	if err := backup.CheckRecipients(recipients); err != nil {
		return nil, fail.WithHint(fail.Usage("--recipient: %v", err),
			"each operator generates a key with \"sealmq backup key new FILE\" and gives you FILE.pub")
	}
	return recipients, nil
}

// readBackupKeys reads the files of --key.
func readBackupKeys(a *cli.App, paths []string) (keys []*backup.Key, err error) {
	if len(paths) == 0 {
		return nil, fail.Usage("missing --key FILE: the key of one of the backup's recipients")
	}
	for _, path := range paths {
		var lines []string
		if path != "-" {
			lines, err = keyFileLines("--key", path)
		} else if lines, err = keyLines(a.Stdin); err != nil {
			err = fail.Usage("--key -: stdin: %v", err)
		}
		if err != nil {
			return nil, err
		}
		for _, line := range lines {
			key, err := backup.ParseKey(line)
			if err != nil {
				return nil, fail.WithHint(fail.Usage("--key %s: %v", path, err),
					"pass the private key file, without .pub. For a passphrase-protected key: age -d FILE | sealmq "+
						"... --key -")
			}
			keys = append(keys, key)
		}
	}
	return keys, nil
}
