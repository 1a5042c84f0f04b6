package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
)

// readKit opens the file of a kit. It asks for the passphrase only if the file looks like one.
func readKit(file string, passphrase func() (string, error)) (*backup.Kit, error) {
	f, info, err := openRegular(file)
	if err != nil {
		return nil, usage("--kit %s: %s", file, plainFileError(err))
	}
	defer f.Close()
	sealed, err := backup.CheckKit(f, info.Size())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	text, err := passphrase()
	if err != nil {
		return nil, err
	}
	kit, err := sealed.Open(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return kit, nil
}

// takeKit opens the kit, if there is one.
func (o *offsite) takeKit(a *app, cmd *cobra.Command) (err error) {
	keys, _ := cmd.Flags().GetStringArray("key")
	switch {
	case o.kitFile == "" && (o.passphraseFile != "" || cmd.Flags().Changed("kit")):
		return usage("missing --kit FILE: the file that sealmq backup kit has written")
	case o.kitFile == "":
		return nil
	case o.passphraseFile == "-" && slices.Contains(keys, "-"):
		return usage("--key and --passphrase-file cannot both read stdin")
	}
	o.kit, err = readKit(o.kitFile, func() (string, error) { return a.kitPassphrase(o.passphraseFile, false) })
	if err != nil {
		return backupFailure(err)
	}
	o.followKit()
	return nil
}

// followKit lets the kit stand in for the flags that are not given.
func (o *offsite) followKit() {
	if ca := destination.CAFile(o.from); o.from == "" || ca != "" && ca == destination.CAFile(o.kit.Destination) {
		o.storeCA = o.kit.StoreCA
	}
	o.from = cmp.Or(o.from, withOwnCredentials(o.kit.Destination))
	o.signer = cmp.Or(o.signer, o.kit.Signer.String())
	var least backup.Head
	if o.ownSigner() {
		least = o.kit.Head
	}
	if o.head == "" {
		o.head, o.lowerBound = least.String(), true
		return
	}
	given, _ := backup.ParseHead(o.head) // refused later if it is wrong
	if given.Backup > 0 && !strings.Contains(o.head, ".") {
		given.Ledger = least.Ledger
		o.head = given.String()
	}
	o.lowerBound = given.Backup < max(least.Backup, 1) || given.Ledger < least.Ledger
}

// withOwnCredentials removes from an address how the nodes found their credentials, if the environment here has some.
func withOwnCredentials(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "s3" || os.Getenv("AWS_ACCESS_KEY_ID") == "" {
		return address
	}
	options := u.Query()
	if !options.Has("profile") && !options.Has("credentials") {
		return address
	}
	options.Del("profile")
	options.Del("credentials")
	u.RawQuery = options.Encode()
	return u.String()
}

// ownSigner reports whether there is a kit, and the backups that are read are those of its signer.
func (o *offsite) ownSigner() bool {
	signer, _ := backup.ParseSigner(o.signer)
	return o.kit != nil && signer == o.kit.Signer
}

// checkKitFits refuses a kit that is not about the backups that were found. found is the result of looking for them.
func (o *offsite) checkKitFits(found error) error {
	switch {
	case errors.Is(found, backup.ErrForeign) && o.ownSigner():
		return &failure{
			exit: exitIntegrity, code: "kit_foreign",
			message: fmt.Sprintf("%s is foreign or outdated: %s has nothing of its signer %s", o.kitFile,
				destination.Shown(o.from), o.signer),
			hint: fmt.Sprintf("the kit is of cluster %x, and was made at %s. Use a newer one, or name the place of "+
				"its backups with --from\nsealmq backup ls --from DESTINATION --signers lists the signers there",
				o.kit.Cluster, stamp(o.kit.Made)),
		}
	case found != nil:
		return found
	case o.series.Cluster != o.kit.Cluster:
		return o.foreignKit("the backups to", fmt.Sprintf("%x", o.series.Cluster), "use the kit of that cluster")
	}
	return nil
}

func (o *offsite) foreignKit(other, cluster, hint string) error {
	return &failure{exit: exitIntegrity, code: "kit_foreign", hint: hint,
		message: fmt.Sprintf("%s belongs to cluster %x, and %s %s", o.kitFile, o.kit.Cluster, other, cluster)}
}

func (o *offsite) outdatedKit(because, hint string) error {
	return &failure{exit: exitIntegrity, code: "kit_outdated", hint: hint,
		message: fmt.Sprintf("the kit %s of %s is outdated, because %s", o.kitFile, stamp(o.kit.Made), because)}
}

// uselessKit is the error for a kit that opens, and whose authorities cannot sign for its cluster.
func (o *offsite) uselessKit(err error) error {
	return &failure{exit: exitIntegrity, code: "kit_damaged", hint: kitHint,
		message: fmt.Sprintf("the authorities in %s cannot be used: %v", o.kitFile, err)}
}

// rollback says what a head that is only a lower bound leaves open.
func (o *offsite) rollback() string {
	return fmt.Sprintf("the head %s is only a lower bound, so this cannot rule out a rollback of the destination",
		o.expect)
}
