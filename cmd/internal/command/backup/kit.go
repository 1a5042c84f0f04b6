package backup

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
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"golang.org/x/text/unicode/norm"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
)

const kitHelp = `Writes a recovery kit: one file with the destination, the signer, the head, and the
certificate authorities (CAs) with their keys. It includes org.key and web.key if they
are beside the CAs, and warns if the cluster needs one that is not.
Besides the kit, a restore needs only an operator's backup key and the storage
credentials. Run this command as an operator on the host that has the CAs.

The kit is encrypted with its own passphrase. Keep it off-site, and never on a node or
at the destination. The cluster records only a digest of the kit and its creation time.

A kit does not expire. It becomes outdated when the destination, the CAs or the
organisation's key change, and after a restore. "sealmq doctor --security" and
"sealmq backup drill --kit" report an outdated kit.
With --yes, the command replaces an existing kit in FILE, provided that it is for the
same cluster and has the same passphrase.

The signer, the destination and the nodes are what the cluster reports. To check them,
pass --signer, --to and --member. If they differ from those of a replaced kit, the
command warns, and keeps a copy of that kit beside FILE.`

type kitCommand struct {
	*cli.App
	file, passphraseFile, ca, storeCA string

	// These are what the operator expects, if anything.
	signer, to string
	members    []string
}

func newKit(a *cli.App) *cobra.Command {
	k := &kitCommand{App: a}
	c := &cobra.Command{
		Use: "kit --out FILE", Short: "Write a recovery kit for disaster recovery", Long: kitHelp,
		Args: cobra.NoArgs,
		Example: `  sealmq backup kit --out prod.kit --passphrase-file kit.pass
  sealmq backup drill --kit prod.kit --passphrase-file kit.pass --key ann.key`,
		RunE: func(cmd *cobra.Command, _ []string) error { return k.run(cmd.Context()) },
	}
	c.Flags().StringVar(&k.file, "out", "", "`FILE` to create")
	c.Flags().StringVar(&k.passphraseFile, "passphrase-file", "", kitPassphraseFlag)
	c.Flags().StringVar(&k.ca, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	c.Flags().StringVar(&k.storeCA, "store-ca", "",
		"`FILE` with the S3 server's CA certificate (default: the destination's ca=)")
	c.Flags().StringVar(&k.signer, "signer", "", "fail unless the backups have this signer `KEY`")
	c.Flags().StringVar(&k.to, "to", "", "fail unless the backups have this `DESTINATION`")
	c.Flags().StringArrayVar(&k.members, "member", nil, "fail unless these are the nodes, each `NAME=HOST:PORT`")
	return c
}

func (k *kitCommand) run(ctx context.Context) error {
	if k.file == "" {
		return fail.Usage("missing --out FILE: where to write the kit")
	}
	replace, err := k.replaces()
	if err != nil {
		return err
	}
	kit, d, err := k.gather(ctx)
	if err != nil {
		return err
	}
	if err := cmp.Or(k.checkExpected(kit), checkKitPlace(k.file, k.ca, kit)); err != nil {
		return err
	}
	passphrase, err := kitPassphrase(k.App, k.passphraseFile, true)
	if err != nil {
		return err
	}
	if replace {
		old, err := readKit(k.file, func() (string, error) { return passphrase, nil })
		if err != nil || old.Cluster != kit.Cluster {
			return fail.Exists(k.file+" is not a kit of this cluster with this passphrase",
				"choose another name: the existing file may be the only copy")
		}
		if err := k.keepIfChanged(kit, old); err != nil {
			return err
		}
	}
	if err := writeKit(k.file, kit, passphrase, replace); err != nil {
		return err
	}
	noteKit(ctx, k.App, kit)
	needed, err := askNeededKeys(ctx, k.App)
	if err != nil {
		k.Out.Line(fmt.Sprintf("warning: could not ask the cluster which keys it needs; a drill will tell: %v", err))
	}
	d.MissingKeys = heldKeys{"the kit", kit.CA, kit.WebKey}.reportMissing(k.App, needed)
	if err := k.Out.Document(d); err != nil {
		return err
	}
	k.Out.Say("\nKeep the kit off-site, separate from its passphrase.\n%s\n"+
		"next:  sealmq backup drill --kit %s --key FILE", neverInKit, k.file)
	return nil
}

// replaces reports whether the file exists. It refuses to replace anything but a kit, and that without --yes.
func (k *kitCommand) replaces() (bool, error) {
	if _, err := os.Lstat(k.file); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, fail.Usage("--out: %s", fail.FileReason(err))
	}
	exists := fail.Exists(k.file+" already exists", "choose another name, or add --yes to replace it")
	f, info, err := openRegular(k.file)
	if err == nil {
		defer f.Close()
		_, err = backup.CheckKit(f, info.Size())
	}
	if err != nil {
		exists.Message, exists.Hint = exists.Message+" and is not a kit", "choose another name"
	} else if k.Yes {
		return true, nil
	}
	return false, exists
}

// gather makes a kit of the authorities here and of what the cluster says, if the two belong together.
func (k *kitCommand) gather(ctx context.Context) (_ *backup.Kit, d api.BackupKit, err error) {
	if k.ca, err = k.CADir(k.ca); err != nil {
		return nil, d, err
	}
	files, err := ca.ReadFiles(k.ca)
	if err != nil {
		return nil, d, fail.WithHint(fail.Usage("--ca %s: %v", k.ca, err),
			"run this command on the host that has the CAs, and pass their directory with --ca DIR")
	}
	now, err := askLiving(ctx, k.App)
	switch {
	case err != nil:
		return nil, d, err
	case now.Backups.Signer == "":
		return nil, d, fail.NotFound("configure backups with sealmq backup init", "this cluster has no backups")
	}
	kit := &backup.Kit{
		Made: time.Now().UTC().Truncate(time.Millisecond), Destination: now.Backups.Destination,
		Head: api.BackupHead(now.Backups), CA: files, WebKey: readWebKey(k.App, k.ca),
	}
	if kit.Signer, err = backup.ParseSigner(now.Backups.Signer); err != nil {
		return nil, d, err
	}
	if _, err = hex.Decode(kit.Cluster[:], []byte(now.Cluster)); err != nil {
		return nil, d, err
	}
	held, err := files.Authorities(kit.Cluster)
	if err != nil {
		return nil, d, fail.Usage("--ca %s: %v", k.ca, err)
	}
	if why := trustsOthers(now, held); why != "" {
		return nil, d, &fail.Error{
			Exit: fail.ExitIntegrity, Code: "authorities",
			Message: k.ca + " does not match the CAs that the nodes trust: " + why,
			Hint: "pass the current CAs with --ca DIR. During a CA rotation, copy ca/*.crt to the nodes first and " +
				"wait a minute. Nothing was written",
		}
	}
	if kit.StoreCA, err = readStoreCA(k.storeCA, kit.Destination); err != nil {
		return nil, d, err
	}
	certificates, unread := files.AddIssued(k.ca)
	for _, err := range unread {
		k.Out.Line("warning: a certificate is missing from the kit: " + err.Error())
	}
	for _, n := range now.Nodes {
		if now.Votes(n.Node) {
			kit.Members = append(kit.Members, n.Node+"="+n.Address)
		}
		if n.Info == nil {
			k.Out.Say("node %s did not report which CAs it trusts", n.Node)
		}
	}
	if now.Backups.Newest.Time.IsZero() {
		k.Out.Say("there is no backup yet. The kit is valid for future backups; create one with: sealmq backup create")
	}
	return kit, api.BackupKit{
		Kind: "BackupKit", File: k.file, Time: api.Time(kit.Made), Cluster: now.Cluster, Destination: kit.Destination,
		Signer: kit.Signer.String(), Head: kit.Head.String(), Members: kit.Members, Certificates: certificates,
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
		return nil, fail.Usage("--store-ca: the destination is a directory, which has no certificate")
	}
	f, _, err := openRegular(path)
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, most+1))
	}
	text = []byte(strings.TrimPrefix(string(text), "\ufeff"))
	if err == nil && (len(text) > most || !x509.NewCertPool().AppendCertsFromPEM(text)) {
		err = errors.New("is not a PEM certificate file")
	}
	if err != nil {
		return nil, fail.WithHint(fail.Usage("the S3 server's CA certificate %s: %s", path, fail.FileReason(err)),
			"the kit needs this certificate to reach the destination from another machine: pass a copy with "+
				"--store-ca FILE")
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
		return fail.Usage("--out %s: its directory: %s", file, fail.FileReason(err))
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
		case same(dir, tree.NodeDir(filepath.Join(ca, ".."), "")):
			where = "the directories of the nodes"
		default:
			continue
		}
		return fail.WithHint(fail.Usage("--out %s is inside %s", file, where),
			"a kit contains the CA keys: write it to a location outside the nodes and the destination")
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
		return fail.Usage("--out: cannot write the kit: %v", err)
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

// askLiving returns how the cluster stands, with the backups as their leader knows them.
func askLiving(ctx context.Context, a *cli.App) (s *client.Status, err error) {
	err = a.With(ctx, func(ctx context.Context, c *client.Client) error {
		b, err := admin.New(c).Backups(ctx)
		if err == nil {
			s, err = admin.New(c).Status(ctx)
		}
		switch {
		case err != nil:
			return fail.OperatorsOnly(err)
		case b.Signer != "" && b.Destination == "":
			return &fail.Error{Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
				Message: "the cluster reveals its backup destination only to operators",
				Hint:    advice.AsOperator}
		case !slices.ContainsFunc(s.Nodes, func(n client.NodeStatus) bool { return n.Info != nil }):
			return &fail.Error{Exit: fail.ExitUnreachable, Code: string(client.CodeUnavailable), Again: true,
				Message: "no node reported which CAs it trusts", Hint: "check sealmq status and try again"}
		}
		s.Backups = b
		return nil
	})
	return s, err
}

// trustsOthers says so if the nodes do not trust exactly these authorities, and returns "" otherwise.
func trustsOthers(s *client.Status, held []pki.Held) string {
	return doctor.KitOutdated(doctor.KitDigest(s.Backups.Signer, s.Backups.Destination, livesOf(held), nil), s, nil)
}

func kitDigest(kit *backup.Kit) ([32]byte, error) {
	files := ca.Files(kit.CA)
	held, err := files.Authorities(kit.Cluster)
	return doctor.KitDigest(kit.Signer.String(), kit.Destination, livesOf(held), files.Organisation()), err
}

// askRules returns what the newest certificate of a service says about its organisation, or nil.
func askRules(ctx context.Context, a *cli.App) (rules *org.Membership, err error) {
	err = a.With(ctx, func(ctx context.Context, c *client.Client) error {
		certificates, err := admin.New(c).Certificates(ctx)
		if rules = doctor.NewestRules(certificates); errors.Is(err, client.CodeUnsupported) {
			return nil
		}
		return err
	})
	return rules, err
}

// noteKit tells the cluster of a kit that fits it.
func noteKit(ctx context.Context, a *cli.App, kit *backup.Kit) {
	digest, err := kitDigest(kit)
	if err == nil {
		err = a.With(ctx, func(ctx context.Context, c *client.Client) error {
			_, err := admin.New(c).NoteKit(ctx, admin.BackupKit{Made: kit.Made, Digest: digest})
			return err
		})
	}
	var refused *client.Error
	if errors.As(err, &refused) && refused.Code == client.CodeUnsupported {
		a.Out.Line("warning: until you run sealmq upgrade finish, only a drill can detect that this kit is outdated")
	} else if err != nil {
		a.Out.Line(fmt.Sprintf("warning: could not register this kit with the cluster; a drill with the kit will "+
			"register it: %v", err))
	}
}

// provesKit is the annotation of a command whose success says that the kit is good.
const provesKit = "proves-kit"

// askAboutKit refuses a kit that the running cluster has outdated, if this machine knows that cluster. Its head is
// then the cluster's.
func (o *offsite) askAboutKit(ctx context.Context, a *cli.App, cmd *cobra.Command) error {
	if cmd.Annotations[provesKit] == "" || !o.ownSigner() || cmd.Flags().Changed("ca") {
		return nil
	}
	named := a.ContextPath != "" || os.Getenv("SEALMQ_CONTEXT") != "" || a.CredentialsFile() != ""
	if _, err := a.ContextFile(); err != nil && !named {
		return nil
	}
	digest, err := kitDigest(o.kit)
	if err != nil {
		return o.uselessKit(err)
	}
	c, err := a.LoadContext()
	if err == nil && c.Cluster != fmt.Sprintf("%x", o.kit.Cluster) {
		err = o.foreignKit("the context belongs to", c.Cluster,
			"use the kit of that cluster, or do not specify a context")
	}
	if err != nil && named {
		return err
	}
	var now *client.Status
	if err == nil {
		now, err = askLiving(ctx, a)
	}
	var rules *org.Membership
	if err == nil {
		rules, err = askRules(ctx, a)
	}
	const hint = "replace the kit on the host that has the CAs: sealmq backup kit --out FILE --yes"
	switch {
	case err != nil:
		a.Out.Line(fmt.Sprintf("warning: could not compare the kit with the running cluster: %v", err))
		return ctx.Err()
	case now.Backups.Signer == "":
		return o.outdatedKit("the cluster has since been restored and has no backups",
			"configure backups with sealmq backup init, then "+hint)
	}
	if because := doctor.KitOutdated(digest, now, rules); because != "" {
		return o.outdatedKit(because, hint)
	}
	if o.asked = true; !cmd.Flags().Changed("expect") {
		o.head, o.lowerBound = api.BackupHead(now.Backups).String(), false
	}
	return nil
}

// readKit opens the file of a kit. It asks for the passphrase only if the file looks like one.
func readKit(file string, passphrase func() (string, error)) (*backup.Kit, error) {
	f, info, err := openRegular(file)
	if err != nil {
		return nil, fail.Usage("--kit %s: %s", file, fail.FileReason(err))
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
func (o *offsite) takeKit(a *cli.App, cmd *cobra.Command) (err error) {
	keys, _ := cmd.Flags().GetStringArray("key")
	switch {
	case o.kitFile == "" && (o.passphraseFile != "" || cmd.Flags().Changed("kit")):
		return fail.Usage("missing --kit FILE: the file that sealmq backup kit created")
	case o.kitFile == "":
		return nil
	case o.passphraseFile == "-" && slices.Contains(keys, "-"):
		return fail.Usage("--key and --passphrase-file cannot both read stdin")
	}
	o.kit, err = readKit(o.kitFile, func() (string, error) { return kitPassphrase(a, o.passphraseFile, false) })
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
		return &fail.Error{
			Exit: fail.ExitIntegrity, Code: "kit_foreign",
			Message: fmt.Sprintf("%s is outdated or belongs to another cluster: %s has no backups from its signer %s",
				o.kitFile, destination.Shown(o.from), o.signer),
			Hint: fmt.Sprintf("the kit belongs to cluster %x and was created at %s. Use a newer kit, or pass the "+
				"destination of its backups with --from\nsealmq backup ls --from DESTINATION --signers lists the "+
				"signers at a destination", o.kit.Cluster, api.Time(o.kit.Made)),
		}
	case found != nil:
		return found
	case o.series.Cluster != o.kit.Cluster:
		return o.foreignKit("the backups belong to", fmt.Sprintf("%x", o.series.Cluster), "use the kit of that cluster")
	}
	return nil
}

func (o *offsite) foreignKit(other, cluster, hint string) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "kit_foreign", Hint: hint,
		Message: fmt.Sprintf("%s belongs to cluster %x, but %s %s", o.kitFile, o.kit.Cluster, other, cluster)}
}

func (o *offsite) outdatedKit(because, hint string) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "kit_outdated", Hint: hint,
		Message: fmt.Sprintf("the kit %s, created at %s, is outdated because %s", o.kitFile, api.Time(o.kit.Made),
			because)}
}

// uselessKit is the error for a kit that opens, and whose authorities cannot sign for its cluster.
func (o *offsite) uselessKit(err error) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "kit_damaged", Hint: kitHint,
		Message: fmt.Sprintf("the CAs in %s cannot be used: %v", o.kitFile, err)}
}

// rollback says what a head that is only a lower bound leaves open.
func (o *offsite) rollback() string {
	return fmt.Sprintf("the head %s is only a lower bound, so this command cannot rule out a rollback of the "+
		"destination", o.expect)
}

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
		f, info, err := openRegular(file)
		if err != nil {
			return nil, fail.WithHint(fail.Usage("--passphrase-file %s: %s", file, fail.FileReason(err)),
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

// openRegular opens a file, but not a device, which may never end, or a FIFO, which may never open.
func openRegular(path string) (*os.File, fs.FileInfo, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, errors.New("is not a regular file")
	}
	f, err := os.Open(path)
	return f, info, err
}
