package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/local"
)

const backupKitHelp = `Writes one file with all that a restore needs besides an operator's backup key and the
store's credentials: destination, signer, head, the names and addresses of the nodes, and
the authorities with their keys. Run it as an operator where the authorities are.

The file is encrypted under a passphrase of its own. Keep it off the site, and away from
the nodes and the destination. The cluster learns only a digest and the time.

A kit does not age. It is outdated by another destination, by a change of authorities and
by a restore; "sealmq doctor" and "sealmq backup drill --kit" then say so. With --yes,
the new kit replaces an older one in FILE that has the same cluster and passphrase.`

type kitCommand struct {
	*app
	file, passphraseFile, ca, storeCA string
}

func newBackupKit(a *app) *cobra.Command {
	k := &kitCommand{app: a}
	c := &cobra.Command{
		Use: "kit --out FILE", Short: "Write the one file that a restore needs", Long: backupKitHelp,
		Args: cobra.NoArgs,
		Example: `  sealmq backup kit --out prod.kit --passphrase-file kit.pass
  sealmq backup drill --kit prod.kit --passphrase-file kit.pass --key ann.key`,
		RunE: func(cmd *cobra.Command, _ []string) error { return k.run(cmd.Context()) },
	}
	c.Flags().StringVar(&k.file, "out", "", "`FILE` to create")
	c.Flags().StringVar(&k.passphraseFile, "passphrase-file", "", kitPassphraseFlag)
	c.Flags().StringVar(&k.ca, "ca", "", "`DIR` with the authorities of the cluster (else beside the context)")
	c.Flags().StringVar(&k.storeCA, "store-ca", "",
		"`FILE` with the certificate authority of the store (else the destination's ca=)")
	return c
}

func (k *kitCommand) run(ctx context.Context) error {
	if k.file == "" {
		return usage("missing --out FILE: where to write the kit")
	}
	replace, err := k.replaces()
	if err != nil {
		return err
	}
	kit, d, err := k.gather(ctx)
	if err != nil {
		return err
	}
	if err := checkKitPlace(k.file, k.ca, kit); err != nil {
		return err
	}
	passphrase, err := k.kitPassphrase(k.passphraseFile, true)
	if err != nil {
		return err
	}
	if replace {
		old, err := readKit(k.file, func() (string, error) { return passphrase, nil })
		if err != nil || old.Cluster != kit.Cluster {
			return &failure{exit: exitConflict, code: "exists", hint: "choose another name: it may be the only copy",
				message: k.file + " is not a kit of this cluster under this passphrase"}
		}
	}
	if err := writeKit(k.file, kit, passphrase, replace); err != nil {
		return err
	}
	k.noteKit(ctx, kit)
	if err := k.out.document(d); err != nil {
		return err
	}
	k.out.say("\nKeep the kit off the site, apart from its passphrase. A restore also needs an operator's key and\n"+
		"the store's credentials, and each service needs its identity.\n"+
		"next:  sealmq backup drill --kit %s --key FILE", k.file)
	return nil
}

// replaces reports whether the file exists. It refuses to replace anything but a kit, and that without --yes.
func (k *kitCommand) replaces() (bool, error) {
	if _, err := os.Lstat(k.file); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, usage("--out: %s", plainFileError(err))
	}
	exists := &failure{exit: exitConflict, code: "exists", message: k.file + " exists already",
		hint: "choose another name, or add --yes to replace it"}
	f, info, err := openRegular(k.file)
	if err == nil {
		defer f.Close()
		_, err = backup.CheckKit(f, info.Size())
	}
	if err != nil {
		exists.message, exists.hint = exists.message+", and is not a kit", "choose another name"
	} else if k.yes {
		return true, nil
	}
	return false, exists
}

// gather makes a kit of the authorities here and of what the cluster says, if the two belong together.
func (k *kitCommand) gather(ctx context.Context) (_ *backup.Kit, d backupKitDoc, err error) {
	if k.ca, err = k.caDir(k.ca); err != nil {
		return nil, d, err
	}
	files, err := local.ReadCAFiles(k.ca)
	if err != nil {
		return nil, d, withHint(flagError(err, ""), "run this where the authorities are, and name them with --ca DIR")
	}
	now, err := k.askLiving(ctx)
	switch {
	case err != nil:
		return nil, d, err
	case now.Backups.Signer == "":
		return nil, d, notThere("begin with sealmq backup init", "this cluster has no backups")
	}
	kit := &backup.Kit{
		Made: time.Now().UTC().Truncate(time.Millisecond), Destination: now.Backups.Destination,
		Head: headOf(now.Backups), CA: files,
	}
	if kit.Signer, err = backup.ParseSigner(now.Backups.Signer); err != nil {
		return nil, d, err
	}
	if _, err = hex.Decode(kit.Cluster[:], []byte(now.Cluster)); err != nil {
		return nil, d, err
	}
	held, err := files.Authorities(kit.Cluster)
	if err != nil {
		return nil, d, usage("--ca %s: %v", k.ca, err)
	}
	if why := trustsOthers(now, held); why != "" {
		return nil, d, &failure{
			exit: exitIntegrity, code: "authorities", message: k.ca + " is not what the nodes trust: " + why,
			hint: "name the present authorities with --ca DIR. While they are being replaced, copy ca/*.crt to " +
				"the nodes first, and wait a minute. Nothing was written",
		}
	}
	if kit.StoreCA, err = readStoreCA(k.storeCA, kit.Destination); err != nil {
		return nil, d, err
	}
	certificates, unread := files.AddIssued(k.ca)
	for _, err := range unread {
		k.out.line("warning: the kit lacks a certificate: " + err.Error())
	}
	for _, n := range now.Nodes {
		if kit.Members = append(kit.Members, n.Node+"="+n.Address); n.Info == nil {
			k.out.say("node %s did not say which authorities it trusts", n.Node)
		}
	}
	if now.Backups.Newest.Time.IsZero() {
		k.out.say("there is no backup yet. The kit is good for those to come: sealmq backup create")
	}
	return kit, backupKitDoc{
		"BackupKit", k.file, stamp(kit.Made), now.Cluster, kit.Destination, kit.Signer.String(), kit.Head.String(),
		kit.Members, certificates,
	}, nil
}

// readStoreCA returns the certificates in the file of --store-ca or else of the destination's ca=, if there is one.
func readStoreCA(flag, address string) (text []byte, err error) {
	const most = 1 << 20
	path := cmp.Or(flag, destination.CAFile(address))
	if path == "" {
		return nil, nil
	}
	if filepath.IsAbs(address) {
		return nil, usage("--store-ca: the destination is a directory, which has no certificate")
	}
	f, _, err := openRegular(path)
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, most+1))
	}
	text = []byte(strings.TrimPrefix(string(text), "\ufeff"))
	if err == nil && (len(text) > most || !x509.NewCertPool().AppendCertsFromPEM(text)) {
		err = errors.New("is not a file of certificates in PEM")
	}
	if err != nil {
		return nil, withHint(usage("the store's certificate authority %s: %s", path, plainFileError(err)),
			"the kit needs it to reach the store from another machine: name a copy with --store-ca FILE")
	}
	return text, nil
}

// checkKitPlace refuses a file in the destination, under whatever path this machine has that, and in the directories
// that are copied to the nodes.
func checkKitPlace(file, ca string, kit *backup.Kit) error {
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	parent, _ := filepath.Split(file) // not cleaned: ".." may follow a link
	dir, err := filepath.EvalSymlinks(cmp.Or(parent, "."))
	if err == nil && !filepath.IsAbs(dir) {
		var here string
		if here, err = os.Getwd(); err == nil {
			here, err = filepath.EvalSymlinks(here)
		}
		dir = filepath.Join(here, dir)
	}
	if err != nil {
		return usage("--out %s: its directory: %s", file, plainFileError(err))
	}
	same := func(a, b string) bool {
		one, _ := os.Stat(a)
		other, _ := os.Stat(b)
		return os.SameFile(one, other)
	}
	for last := ""; dir != last; last, dir = dir, filepath.Dir(dir) {
		where := ""
		_, noSeries := os.Stat(filepath.Join(dir, hex.EncodeToString(kit.Cluster[:]), kit.Signer.String()))
		switch {
		case noSeries == nil || same(dir, kit.Destination):
			where = "the destination of the backups"
		case same(dir, local.NodeDir(filepath.Join(ca, ".."), "")):
			where = "the directories of the nodes"
		default:
			continue
		}
		return withHint(usage("--out %s is inside %s", file, where),
			"a kit has the keys of the authorities: write it where neither a node nor the destination sees it")
	}
	return nil
}

// writeKit writes a kit and reads it back. An older kit is replaced only after that.
func writeKit(file string, kit *backup.Kit, passphrase string, replace bool) error {
	sealed, err := backup.SealKit(kit, passphrase)
	if err != nil {
		return err
	}
	path := file
	if replace {
		if file, err = filepath.EvalSymlinks(file); err != nil {
			return err
		}
		path = file + "." + rand.Text()[:8]
	}
	if err := durable.Create(path, sealed, 0o600); err != nil {
		return usage("--out: cannot write the kit: %v", err)
	}
	back, err := readKit(path, func() (string, error) { return passphrase, nil })
	if err == nil && !reflect.DeepEqual(back, kit) {
		err = errors.New("it differs from what was written")
	}
	if err != nil {
		err = fmt.Errorf("the kit could not be read back, and was removed: %v", err)
	} else if replace {
		err = durable.Rename(path, file)
	}
	if err != nil {
		os.Remove(path)
	}
	return err
}

type backupKitDoc struct {
	Kind         string   `json:"kind"`
	File         string   `json:"file"`
	Time         stamp    `json:"time"`
	Cluster      string   `json:"cluster"`
	Destination  string   `json:"destination"`
	Signer       string   `json:"signer"`
	Head         string   `json:"head"`
	Members      []string `json:"members"`
	Certificates int      `json:"certificates"` // of services and operators
}

func (d backupKitDoc) render(p *page) {
	p.table(nil, [][]string{
		{"kit", d.File + ", written and read back"}, {"cluster", d.Cluster}, {"destination", d.Destination},
		{"signer", d.Signer}, {"head", d.Head}, {"nodes", strings.Join(d.Members, " ")},
		{"authorities", fmt.Sprintf("with their keys, and %d certificate(s) that they have issued", d.Certificates)},
	})
}
