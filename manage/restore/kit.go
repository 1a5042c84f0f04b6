package restore

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// KitWriter writes a recovery kit.
type KitWriter struct {
	Env
	File     string
	Replaces bool   // the result of [CheckKitFile]
	CA       string // the directory of the CAs
	StoreCA  string // a file with the S3 server's CA certificate; by default the one that the destination names
	// ReadPassphrase returns the kit's passphrase. It is called only after the kit has passed its checks.
	ReadPassphrase func() (string, error)
	// Prove, if set, tests the kit before the first write.
	Prove func(*backup.Kit) error
	// Former, if set, is an earlier kit. Its certificate of the S3 server is kept if this machine lacks that file.
	Former *backup.Kit

	// The nodes must report these values, unless they are empty.
	Signer, Destination string
	Members             []string // each NAME=HOST:PORT
}

// Write creates the kit, tells the cluster of it, and warns of the keys that it lacks.
func (k *KitWriter) Write(ctx context.Context) (api.BackupKit, error) {
	kit, d, err := k.assembleKit(ctx)
	if err != nil {
		return d, err
	}
	if err := cmp.Or(k.checkExpected(kit), checkKitPlace(k.File, k.CA, kit)); err != nil {
		return d, err
	}
	if k.Prove != nil {
		if err := k.Prove(kit); err != nil {
			return d, err
		}
	}
	passphrase, err := k.ReadPassphrase()
	if err != nil {
		return d, err
	}
	if k.Replaces {
		old, err := ReadKit(k.File, func() (string, error) { return passphrase, nil })
		if err != nil || old.Cluster != kit.Cluster {
			return d, fail.Exists(k.File+" is not a kit of this cluster with this passphrase",
				"choose another name: the existing file may be the only copy")
		}
		if err := k.keepOldKitIfChanged(kit, old); err != nil {
			return d, err
		}
	}
	if err := writeKit(k.File, kit, passphrase, k.Replaces); err != nil {
		return d, err
	}
	k.registerKit(ctx, kit)
	k.adviseOnExternalKeys(kit.CA)
	needed, err := k.askNeededKeys(ctx)
	if err != nil {
		k.Warn(fmt.Sprintf("warning: could not ask the cluster which keys it needs; a drill will tell: %v", err))
	}
	d.MissingKeys = heldKeys{"the kit", kit.CA, kit.WebKey}.reportMissing(k.Env, needed)
	return d, nil
}

// assembleKit builds a kit from the CAs on this machine and from the running cluster's backup settings and nodes. It
// refuses CAs that the nodes do not trust, and writes no file.
func (k *KitWriter) assembleKit(ctx context.Context) (_ *backup.Kit, d api.BackupKit, err error) {
	files, err := ca.ReadFiles(k.CA)
	if err != nil {
		return nil, d, fail.WithHint(fail.Usage("--ca %s: %v", k.CA, err),
			"run this command on the host that has the CAs, and pass their directory with --ca DIR")
	}
	now, err := k.askStatus(ctx)
	switch {
	case err != nil:
		return nil, d, err
	case now.Backups.Signer == "":
		return nil, d, fail.NotFound("configure backups with sealmq backup init", "this cluster has no backups")
	}
	kit := &backup.Kit{
		Made: time.Now().UTC().Truncate(time.Millisecond), Destination: now.Backups.Destination,
		Head: api.BackupHead(now.Backups), CA: files, WebKey: k.readWebKey(k.CA),
	}
	if kit.Signer, err = backup.ParseSigner(now.Backups.Signer); err != nil {
		return nil, d, err
	}
	if _, err = hex.Decode(kit.Cluster[:], []byte(now.Cluster)); err != nil {
		return nil, d, err
	}
	held, err := files.Authorities(kit.Cluster)
	if err != nil {
		return nil, d, fail.Usage("--ca %s: %v", k.CA, err)
	}
	if why := explainTrustMismatch(now, held); why != "" {
		return nil, d, &fail.Error{
			Exit: fail.ExitIntegrity, Code: "authorities",
			Message: k.CA + " does not match the CAs that the nodes trust: " + why,
			Hint: "pass the current CAs with --ca DIR. During a CA rotation, copy ca/*.crt to the nodes first and " +
				"wait a minute. Nothing was written",
		}
	}
	if kit.StoreCA, err = k.chooseStoreCA(kit.Destination); err != nil {
		return nil, d, err
	}
	certificates, unread := files.AddIssued(k.CA)
	for _, err := range unread {
		k.Leave(fail.UnfinishedBy(err, "repair or remove that file, and create the kit again",
			"a certificate is missing from the kit"))
	}
	for _, n := range now.Nodes {
		if now.Votes(n.Node) {
			kit.Members = append(kit.Members, n.Node+"="+n.Address)
		}
		if n.Info == nil {
			k.Say("node %s did not report which CAs it trusts", n.Node)
		}
	}
	if now.Backups.Newest.Time.IsZero() {
		k.Say("there is no backup yet. The kit is valid for future backups; create one with: sealmq backup create")
	}
	return kit, api.BackupKit{
		Kind: "BackupKit", File: k.File, Time: api.Time(kit.Made), Cluster: now.Cluster, Destination: kit.Destination,
		Signer: kit.Signer.String(), Head: kit.Head.String(), Members: kit.Members, Certificates: certificates,
	}, nil
}

// chooseStoreCA returns the certificates with which a kit reaches its destination. A machine that was set up from the
// former kit may have them only there.
func (k *KitWriter) chooseStoreCA(address string) ([]byte, error) {
	text, err := readStoreCA(k.StoreCA, address)
	if k.StoreCA != "" || k.Former == nil || err == nil && text != nil {
		return text, err
	}
	if destination.Shown(k.Former.Destination) == destination.Shown(address) && k.Former.StoreCA != nil {
		return k.Former.StoreCA, nil
	}
	return nil, err
}

// readStoreCA returns the certificates in the file of --store-ca or else of the destination's ca=, if there is one.
func readStoreCA(flag, address string) (text []byte, err error) {
	path := cmp.Or(flag, destination.CAFile(address))
	if path == "" {
		return nil, nil
	}
	if filepath.IsAbs(address) {
		return nil, fail.Usage("--store-ca: the destination is a directory, which has no certificate")
	}
	f, _, err := parse.OpenRegular(path)
	if err == nil {
		defer f.Close()
		text, err = textfile.Read(path, f, textfile.MaxBytes)
	}
	if err == nil && !x509.NewCertPool().AppendCertsFromPEM(text) {
		err = errors.New("is not a PEM certificate file")
	}
	if err != nil {
		return nil, fail.WithHint(fail.Usage("the S3 server's CA certificate %s: %s", path, fail.FileReason(err)),
			"the kit needs this certificate to reach the destination from another machine: pass a copy with "+
				"--store-ca FILE")
	}
	return text, nil
}

// explainTrustMismatch says how the CAs that the nodes trust differ from the held ones, or returns "" if they are the
// same.
func explainTrustMismatch(s *admin.Status, held []pki.Held) string {
	return doctor.KitOutdated(doctor.KitDigest(s.Backups.Signer, s.Backups.Destination, listLives(held), nil), s, nil)
}

// digestKit returns the digest by which a cluster recognises that a kit is outdated. It fails if the kit's CAs are
// unusable.
func digestKit(kit *backup.Kit) ([32]byte, error) {
	files := ca.Files(kit.CA)
	held, err := files.Authorities(kit.Cluster)
	return doctor.KitDigest(kit.Signer.String(), kit.Destination, listLives(held), files.Organisation()), err
}

// registerKit stores the digest of a kit in the running cluster, which can then tell when the kit is outdated. A
// failure is only a warning.
func (e Env) registerKit(ctx context.Context, kit *backup.Kit) {
	digest, err := digestKit(kit)
	if err == nil {
		err = e.Ask(ctx, func(ctx context.Context, c *client.Client) error {
			_, err := admin.New(c).NoteKit(ctx, admin.BackupKit{Made: kit.Made, Digest: digest})
			return err
		})
	}
	if err != nil {
		e.Warn(fmt.Sprintf("warning: could not register this kit with the cluster; a drill with the kit will "+
			"register it: %v", err))
	}
}
