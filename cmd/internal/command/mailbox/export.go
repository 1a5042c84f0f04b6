package mailbox

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

const exportHelp = `Writes mailboxes, with their settings and all their messages, to one file. Use the file
with "sealmq import" in another cluster, or with "sealmq unpack". No message is leased or
consumed. You must own each mailbox, or have the peek and stat permissions on it.

The messages stay sealed. The private keys of your own mailboxes are included, sealed to
your identity, unless a mailbox has keys=local. Anyone who has the file can read names,
sizes and times.`

// NewExportCommand returns the command "sealmq export".
func NewExportCommand(a *cli.App) *cobra.Command {
	var all bool
	var to string
	c := &cobra.Command{
		Use: "export [MAILBOX...]", Short: "Export mailboxes and their sealed messages to a file", Long: exportHelp,
		Args: cobra.ArbitraryArgs, Example: "  sealmq --context billing.creds export --all --to billing.zst",
	}
	c.Flags().BoolVar(&all, "all", false, "export all mailboxes that you may read")
	c.Flags().StringVar(&to, "to", "", "write to the new `FILE`; - is standard output")
	c.RunE = func(cmd *cobra.Command, names []string) error {
		if all == (len(names) > 0) {
			return fail.Usage("name the mailboxes, or give --all")
		}
		if err := a.CheckExportTo(to); err != nil {
			return err
		}
		var done []client.Transfer
		if err := a.WriteExport(to, func(w io.Writer) error {
			return transfer(cmd.Context(), a, func(ctx context.Context, c *client.Client, o client.TransferOptions,
			) (err error) {
				o.Mailboxes = names
				if done, err = c.Export(ctx, w, o); err == nil && len(done) == 0 {
					return fail.NotFound("export with the owner's credentials, or get the peek and stat permissions",
						"%s has no permission to read any mailbox", c.Principal())
				}
				return err
			})
		}); err != nil {
			return err
		}
		d := api.Exported{Kind: "Exported", File: to}
		for _, t := range done {
			d.Items = append(d.Items, api.ExportedItem{Mailbox: t.Mailbox, Messages: t.Messages, Keys: t.Keys})
			if !t.Keys && t.Messages > 0 {
				a.Out.Say("the export does not contain the keys of %s: keep a copy of its owner's keyring directory",
					t.Mailbox)
			}
		}
		if to == "-" {
			return nil
		}
		return a.Out.Document(d)
	}
	return c
}

// transfer connects and runs an export or import, which takes as long as it needs. Errors get the mailbox's name.
func transfer(ctx context.Context, a *cli.App, do func(context.Context, *client.Client, client.TransferOptions) error,
) error {
	var at string
	err := a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		return do(ctx, c, client.TransferOptions{Timeout: a.Timeout, Progress: func(t client.Transfer) {
			at = t.Mailbox
			a.Out.Step("%s: %s messages", at, human.Count(int64(t.Messages+t.Present+t.Expired)))
		}})
	})
	if at == "" || !errors.As(err, new(*client.Error)) {
		return err
	}
	p := fail.Explain(err)
	return &fail.Error{Exit: p.Exit, Code: p.Code, Message: at + ": " + p.Message, Hint: p.Hint, Err: err}
}

const importHelp = `Creates the mailboxes of an export, with their settings, keys and messages. To import only
some mailboxes, name them. You need the identity.key of their owner and the manage
permission on their names. FILE can be - for standard input. A truncated or modified file
is rejected before anything is imported.

You can run the command again after an interruption, or with a later export from the same
cluster. No message is stored twice. Grants are not imported. An import never drops
messages, so it stops when a mailbox is full, even with overflow=drop-oldest.

For a file from "sealmq backup export", pass the fingerprint that it printed to --signer.`

const signerUsage = "`FINGERPRINT` of the key that must have signed the export (default: your own key)"

// NewImportCommand returns the command "sealmq import".
func NewImportCommand(a *cli.App) *cobra.Command {
	var signer string
	c := &cobra.Command{
		Use: "import FILE [MAILBOX...]", Short: "Import mailboxes from an export into this cluster", Long: importHelp,
		Args: cobra.MinimumNArgs(1), Example: "  sealmq --context new/billing.creds import billing.zst",
	}
	c.Flags().StringVar(&signer, "signer", "", signerUsage)
	keysOnly := c.Flags().Bool("keys-only", false, "only give existing mailboxes their lost keys back")
	a.FormerKeyFlag(c)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if *keysOnly {
			return importKeys(cmd.Context(), a, args[0], client.TransferOptions{Mailboxes: args[1:], Signer: signer})
		}
		var done []client.Transfer
		var importer string
		unmatched, dead := map[string][]api.Uint64{}, map[string][]api.Uint64{}
		err := withExport(a, args[0], func(file io.ReadSeeker) error {
			return transfer(cmd.Context(), a, func(ctx context.Context, c *client.Client, o client.TransferOptions,
			) (err error) {
				o.Mailboxes, o.Signer, importer = args[1:], signer, c.Principal()
				o.Unmatched = func(mailbox string, seq uint64) {
					unmatched[mailbox] = append(unmatched[mailbox], api.Uint64(seq))
				}
				o.UnmatchedDead = func(mailbox string, seq uint64) {
					dead[mailbox] = append(dead[mailbox], api.Uint64(seq))
				}
				done, err = c.Import(ctx, file, o)
				return err
			})
		})
		if err != nil && !slices.ContainsFunc(done, func(t client.Transfer) bool { return t.Messages > 0 }) {
			return err
		}
		d := api.Imported{Kind: "Imported", Items: []api.ImportedItem{}}
		for _, t := range done {
			d.Items = append(d.Items, api.ImportedItem{Mailbox: t.Mailbox, Messages: t.Messages, Present: t.Present,
				Expired: t.Expired, Unmatched: unmatched[t.Mailbox], UnmatchedDead: dead[t.Mailbox],
				ReceiptsDropped: t.ReceiptsDropped})
			if t.ReceiptsDropped > 0 {
				a.Leave(fail.Unfinished(fmt.Sprintf(receiptsDroppedHint, importer),
					"%s: %d imported message(s) ask for a receipt and will get none", t.Mailbox, t.ReceiptsDropped))
			}
			if signer != "" && t.Messages == 0 && t.Present > 0 { // the file may be from an older backup than the last
				a.Out.Say("%s: nothing was stored, because an earlier import is already past these messages, "+
					"even if its file did not contain them. Use sealmq unpack to read them", t.Mailbox)
			}
		}
		if failed := a.Out.Document(d); err == nil {
			return failed
		}
		p := fail.Explain(err)
		if p.Code != string(client.CodeBadSeal) {
			p.Message += "; run the same command again to resume"
		}
		return &fail.Error{Exit: fail.ExitPartial, Code: p.Code, Hint: p.Hint, Err: err, Message: p.Message}
	}
	return c
}

func importKeys(ctx context.Context, a *cli.App, path string, o client.TransferOptions) error {
	return withExport(a, path, func(file io.ReadSeeker) error {
		return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
			names, err := c.ImportKeys(ctx, file, o)
			if err != nil {
				return err
			}
			return a.Out.Document(api.DoneOf("recovered", fmt.Sprintf("keys of %d mailbox(es)", len(names))))
		})
	})
}

const receiptsDroppedHint = `the receipt mailbox must exist before the import, and you need a grant for it:
  sealmq grant add %s send RECEIPT_MAILBOX
to get these receipts, arrange that, delete the imported mailbox, and import it again`

// withExport opens an export. That is read twice, so what comes through a pipe goes into a temporary file first.
func withExport(a *cli.App, path string, use func(io.ReadSeeker) error) error {
	from := a.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err := f.Seek(0, io.SeekStart); err == nil {
			return use(f)
		}
		from = f
	}
	if cli.IsTerminal(from) {
		return fail.Usage("cannot read an export from a terminal: name its file, or pipe it in")
	}
	f, err := os.CreateTemp("", "sealmq-export-*")
	if err != nil {
		return err
	}
	if os.Remove(f.Name()) != nil { // at once where the system allows it, so that a kill leaves nothing
		defer os.Remove(f.Name())
	}
	defer f.Close()
	if _, err := io.Copy(f, from); err != nil {
		return fmt.Errorf("copying the export to %s: %w", os.TempDir(), err)
	}
	return use(f)
}

const unpackHelp = `Decrypts and lists the messages in an export, including expired messages. You must use the
identity that owns the mailboxes. --out writes each body to a file, and -o json prints one
line per message, including its body. FILE can be - for standard input.

If the cluster answers, it supplies the signed names of the senders. Otherwise only the
messages of pinned senders open, unless you add --unverified.

For a file from "sealmq backup export", pass the fingerprint that it printed to --signer.`

// NewUnpackCommand returns the command "sealmq unpack".
func NewUnpackCommand(a *cli.App) *cobra.Command {
	var signer, dir string
	var unverified, online bool
	c := &cobra.Command{
		Use: "unpack FILE [MAILBOX...]", Short: "Read the messages of an export", Long: unpackHelp,
		Args: cobra.MinimumNArgs(1), Example: "  sealmq --context billing.creds unpack billing.zst --out messages",
	}
	c.Flags().StringVar(&dir, "out", "", "write each decrypted body to `DIR`/MAILBOX/SEQ-ID")
	c.Flags().BoolVar(&online, "online", false, "fail if the signed names cannot be looked up in the cluster")
	c.Flags().BoolVar(&unverified, "unverified", false,
		"ask no cluster, and also open the messages of senders that are not pinned")
	c.Flags().StringVar(&signer, "signer", "", signerUsage)
	a.FormerKeyFlag(c)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if online && unverified {
			return fail.Usage("give either --online or --unverified")
		}
		if _, err := a.IdentityDir(); err != nil {
			return err
		}
		path, err := a.ContextFile()
		if err != nil {
			return err
		}
		as, o := client.FromContext(path).As(a.As), client.TransferOptions{Mailboxes: args[1:], Signer: signer}
		as.Passphrase, as.FormerKeyFiles, o.Unverified = cli.AskPassphraseOnce(), a.FormerKeys, unverified
		var all, closed int64
		var first error
		show := func(m *client.Unpacked) error {
			if all++; m.Err != nil {
				closed, first = closed+1, cmp.Or(first, m.Err)
			}
			return unpacked(a, m, dir)
		}
		if err := withExport(a, args[0], func(file io.ReadSeeker) error {
			switch {
			case online:
				return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
					return c.Unpack(ctx, file, o, show)
				})
			case unverified:
				return client.Unpack(cmd.Context(), as, file, o, show)
			}
			c, err := connectForNames(cmd.Context(), a, as)
			if err != nil {
				a.Out.Say("cannot look up signed names, so only the messages of pinned senders open: %s",
					fail.Explain(err).Message)
				return client.Unpack(cmd.Context(), as, file, o, show)
			}
			defer c.Close()
			return c.Unpack(cmd.Context(), file, o, show)
		}); err != nil {
			return err
		}
		if closed > 0 {
			p := fail.Explain(first)
			return &fail.Error{Exit: fail.ExitPartial, Code: p.Code, Hint: p.Hint,
				Message: fmt.Sprintf("%s of %s messages cannot be opened", human.Count(closed), human.Count(all))}
		}
		a.Out.Say("the export is intact; messages: %s", human.Count(all))
		return nil
	}
	return c
}

// namesWithin is how long "sealmq unpack" waits for a cluster that may not exist any more.
const namesWithin = 5 * time.Second

// connectForNames returns a client whose cluster has answered a lookup of signed names.
func connectForNames(ctx context.Context, a *cli.App, as client.Options) (*client.Client, error) {
	as.Address, as.Lazy, as.Quiet, as.GiveUpRefused = a.ClusterAddress, true, true, 1
	c, err := client.Connect(ctx, as) // The wait begins after a person has typed the passphrase.
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, namesWithin)
	defer stop()
	if _, err := c.CheckName(ctx); err != nil && !errors.Is(err, client.CodeKeyChanged) {
		c.Close()
		return nil, err
	}
	return c, nil
}

func unpacked(a *cli.App, m *client.Unpacked, dir string) error {
	d := api.Unpacked{
		Kind: "Unpacked", Mailbox: m.Mailbox, Seq: m.Seq, ID: m.ID.String(), Sender: m.Sender, Trust: m.Trust,
		SentAt: api.Time(m.SentAt), StoredAt: api.Time(m.StoredAt), Due: api.Time(m.Due), Dead: m.Dead,
		Retained:    m.Retained,
		ContentType: m.ContentType, ReplyTo: m.ReplyTo, Correlation: m.Correlation, Bytes: m.Size,
		Headers: m.Headers, Priority: api.PriorityOf(m.Priority),
	}
	switch {
	case m.Err != nil:
		d.Error = fail.Explain(m.Err).Message
	case m.Receipt != nil:
		d.Receipt = new(api.ReceiptOf(m.Receipt, ""))
	case dir == "":
		d.Body = append([]byte{}, m.Body...) // an empty body is "", not null
		if m.Large != nil && a.Out.JSON {
			return a.Out.DocumentWith(d, m.Large)
		}
	default:
		dir = filepath.Join(dir, m.Mailbox)
		err := os.MkdirAll(dir, 0o700)
		if err != nil {
			return err
		}
		d.File, err = ops.SaveBody(dir, m.Seq, m.ID, cmp.Or[io.Reader](m.Large, bytes.NewReader(m.Body)))
		if err != nil {
			return err
		}
	}
	return a.Out.Document(d)
}
