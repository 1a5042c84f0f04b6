package access

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/identity"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/manage/tree"
)

const idRekeyHelp = `Rotates the end-to-end key of an identity, for example because the old key may have been
stolen. The identity's mailboxes move to the new key, and their messages stay readable.

The old key works until a day after the organisation has signed the new one. The command
signs if the organisation's key is in --ca DIR, or next to the context that commands use by
default. Otherwise it prints how to sign, and exits with 9. Until the new key is signed,
repeating the command makes no further key.

With a credentials file as the context, the command changes that file. Deploy it, and
running programs follow it without a restart. For a directory, copy the identity.* files to
all other hosts of the service, and restart its programs on every host, including this one.
They receive no messages until then.

A routine rekey of a credentials file needs no outage. Add the next key with --prepare,
deploy the file everywhere, and then run --switch. Programs with the prepared file follow
by themselves.

Earlier backups and exports can be opened only with the old key, so it is saved in the
file, or as identity.former-ID.key in the identity's directory. Create a new backup, and
keep that key for as long as a backup or an export needs it.

Anyone who has the old key can still open messages that were sealed earlier or are
sealed during the next day. If the certificate may also have been stolen, block NAME and
renew the certificate with --new-keys first. For a stolen credentials file, use
"sealmq service update --stolen" instead.`

// rekeyCommand is the command "sealmq id rekey".
type rekeyCommand struct {
	*idCommand
	prepare, switches bool

	place string // the credentials file, or the identity's directory
	old   api.Identity
}

func (i *idCommand) rekey() *cobra.Command {
	r := &rekeyCommand{idCommand: i}
	c := &cobra.Command{
		Use: "rekey [NAME]", Short: "Rotate the end-to-end key of an identity", Long: idRekeyHelp,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.place, err = i.named(args); err != nil {
				return err
			}
			if r.old, err = i.describe(r.place); err != nil {
				return err
			}
			switch {
			case r.old.Passphrase:
				return fail.Usage("cannot rekey an identity that has a passphrase. Remove the passphrase first, and " +
					"set it again afterwards: sealmq id passphrase --remove")
			case r.prepare && r.switches:
				return fail.Usage("deploy the file between --prepare and --switch")
			case (r.prepare || r.switches) && !i.usesCredentials():
				return fail.Usage("--prepare and --switch need a credentials file: write one with sealmq id pack")
			case r.prepare && i.ca != "":
				return fail.Usage("--prepare signs nothing: pass --ca with --switch")
			case r.prepare:
				return r.prepareKey()
			case r.switches && !i.Yes:
				return fail.Usage("hosts without the prepared file will stop receiving: add --yes to confirm")
			case !i.Yes:
				return fail.Usage("every host of the service will need the new key: add --yes to confirm")
			}
			return r.replaceAndSign(cmd.Context())
		},
	}
	c.Flags().BoolVar(&r.prepare, "prepare", false, "only add the next key to the credentials file")
	c.Flags().BoolVar(&r.switches, "switch", false, "start using the key that --prepare has added")
	c.Flags().StringVar(&i.ca, "ca", "", "`DIR` with the organisation's key (default: next to the default context)")
	return c
}

func (r *rekeyCommand) prepareKey() error {
	f, err := service.Open(r.place)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.PrepareRekey(); err != nil {
		return err
	}
	r.Out.Say("deploy %s to all hosts of the service, and then replace the key: sealmq --context %s id rekey "+
		"--switch --yes", r.place, shell.Quote(r.place))
	return r.Out.Document(r.old)
}

// replaceAndSign replaces the key unless an earlier run has done so, and has the organisation sign the new one.
func (r *rekeyCommand) replaceAndSign(ctx context.Context) (err error) {
	caDir := r.findOrganisationDir()
	successor := identity.Successor{Ask: r.asHolder().With}
	if caDir != "" {
		if successor.Signer, err = ca.OpenOrganisation(caDir); err != nil {
			return err
		}
	}
	if successor.Signer == nil && r.ca != "" {
		return fail.NotFound("pass the directory that has org.key", "there is no organisation in %s", r.ca)
	}
	if successor.Parts, err = r.readParts(); err != nil {
		return err
	}
	if certificate, err := pki.ParseCertificate(successor.Parts[credentials.Certificate]); err == nil &&
		certificate.Name.Principal() != r.old.Name { // The organisation must not sign a key for another name.
		return r.showReplaced(r.replaceKey(ctx))
	}
	isRepeat := successor.HasSwitched()
	if !r.switches {
		if isRepeat, err = successor.IsPending(ctx); err != nil {
			return err
		}
	}
	d := r.old
	if isRepeat {
		r.Out.Line("no further key is made: this finishes the earlier change to the key " + d.Fingerprint +
			". To replace that key too, begin another rekey once it is signed")
	} else if d, err = r.replaceKey(ctx); err != nil {
		return err
	}
	r.Leave(r.signKey(ctx, successor, caDir))
	return r.Out.Document(d)
}

func (r *rekeyCommand) showReplaced(d api.Identity, err error) error {
	if err != nil {
		return err
	}
	return r.Out.Document(d)
}

// signKey has the organisation sign the key that the identity has now, and revokes the former one if a block covers it.
func (r *rekeyCommand) signKey(ctx context.Context, successor identity.Successor, caDir string) (err error) {
	if successor.Parts, err = r.readParts(); err != nil {
		return err
	}
	if caDir != "" && ca.HasAuthorities(caDir) {
		defer NewRenewal(r.App, caDir).FinishReplacement(ctx, renewal.PlanReplacement(caDir, r.old.Name))
	}
	return successor.Sign(ctx, true)
}

// asHolder returns an invocation that acts as the identity.
func (r *rekeyCommand) asHolder() *cli.App {
	if r.usesCredentials() {
		return r.App
	}
	return r.actAs(filepath.Base(r.place))
}

// findOrganisationDir returns the directory in which the identity's organisation would be, or "". A credentials file
// has none beside it, so it takes that of a default context for the same cluster.
func (r *rekeyCommand) findOrganisationDir() string {
	own, err := r.LoadContext()
	if r.ca != "" || err != nil {
		return r.ca
	}
	home, _ := cli.HomeContext()
	for _, path := range []string{own.Path(), os.Getenv("SEALMQ_CONTEXT"), home} {
		if c, err := client.LoadContext(path); err == nil && !c.HasCredentials() && c.Cluster == own.Cluster {
			return tree.CABeside(c.CAFile())
		}
	}
	return ""
}

// readParts reads the identity's keys and its certificate.
func (r *rekeyCommand) readParts() (credentials.Files, error) {
	if r.usesCredentials() {
		parts, _, err := credentials.Read(r.place)
		return parts, err
	}
	parts := credentials.Files{}
	return parts, parts.CopyIn(r.place, credentials.Identity, credentials.Lineage, credentials.NextIdentity,
		credentials.Certificate)
}

// replaceKey gives the identity its new key and its mailboxes to that key, and describes the result.
func (r *rekeyCommand) replaceKey(ctx context.Context) (d api.Identity, err error) {
	o, err := r.asHolder().ClientOptionsWithEvents()
	if err != nil {
		return d, err
	}
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	if r.usesCredentials() {
		return r.replaceInFile(ctx, o)
	}
	replaced, err := rekey.ReplaceIn(ctx, r.place, o, r.RekeyOptions())
	if err != nil {
		return d, service.AdviseRepeat(err,
			"the old key remains in use until the rekey completes: run this command again")
	}
	d = api.IdentityOf(r.old.Name, replaced.Identity.PublicKey())
	d.Reclaimed, d.FormerKeyFile = replaced.Mailboxes, replaced.FormerKeyFile
	r.Out.Say("earlier backups and exports can be opened only with the former key, %s, which is saved in %s",
		r.old.Fingerprint, d.FormerKeyFile)
	r.Out.Say("create a new backup (sealmq backup create), and keep that key file for as long as you need the " +
		"earlier backups and exports")
	return d, nil
}

func (r *rekeyCommand) replaceInFile(ctx context.Context, o client.Options) (d api.Identity, err error) {
	f, err := service.Open(r.place)
	if err != nil {
		return d, err
	}
	defer f.Close()
	f.Transfer = r.RekeyOptions()
	change, next := f.Rekey, "deploy %s to all hosts of the service, and create a new backup. The file keeps the "+
		"former key"
	if r.switches {
		change, next = f.SwitchKey, "once the new key is signed, deploy %s at any time, and create a new backup. The "+
			"prepared file keeps working"
	}
	mailboxes, err := change(ctx, o)
	if err != nil {
		return d, err
	}
	r.Out.Say(next, r.place)
	d, err = service.Identity(f.Parts)
	d.Reclaimed, d.FormerKeyFile = mailboxes, r.place
	return d, err
}
