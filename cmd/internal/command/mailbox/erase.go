package mailbox

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
)

const eraseHelp = `Deletes a mailbox and destroys the keys that are needed to read any copy of its messages
(crypto-shredding). The keys are destroyed on every node, and within 7 days in every
backup. A restore does not bring the mailbox back. You must be an operator, or have the
admin and stat permissions on ">". The command asks you to confirm the name.

To erase a mailbox, each node rewrites all of its stored data in the background. Erasures
that are requested close together share one rewrite. "sealmq erasure show" reports the
progress.

An erasure does not reach a sender's outbox, which keeps copies of the messages. Delete
them there with "sealmq outbox drop --to NAME".

Do not delete the mailbox first. After "sealmq mailbox rm", it cannot be erased.`

func newErase(a *cli.App) *cobra.Command {
	e, again := &erasure{App: a}, ""
	c := &cobra.Command{
		Use: "erase NAME", Short: "Make a mailbox permanently unreadable, including in backups", Long: eraseHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if err := e.checkOut(); err != nil {
				return err
			}
			if again == "" {
				again = a.AskForLine(cmd.Context(),
					"This erases %s permanently, including in backups. Type its name to confirm: ", name)
			}
			if again = strings.TrimSpace(again); again == "" {
				return fail.Usage("this erases %s permanently, including in backups: add --confirm with its name", name)
			} else if again != name {
				return fail.Usage("%q does not match %q: nothing was erased", again, name)
			}
			err := a.With(cmd.Context(), func(ctx context.Context, c *client.Client) (err error) {
				e.id, err = admin.New(c).EraseMailbox(ctx, name)
				return fail.HintOn(client.CodeNotFound, err, "if it was already erased, see: sealmq erasure show %s",
					name)
			})
			if err != nil {
				return err
			}
			if err := e.show(cmd.Context(), name); err != nil {
				return &fail.Error{Exit: fail.ExitPartial, Code: "partial", Message: fail.Explain(err).Message,
					Hint: "the erasure continues in the background: sealmq erasure show " + name}
			}
			return nil
		},
	}
	c.Flags().StringVar(&again, "confirm", "", "confirm with the mailbox's `NAME` instead of at the prompt")
	e.flags(c)
	return c
}

// NewErasureCommand returns the command "sealmq erasure".
func NewErasureCommand(a *cli.App) *cobra.Command {
	return cli.Group("erasure", "Get and verify erasure certificates", "", newErasureShow(a),
		newErasureVerify(a))
}

// erasure asks for the certificate of an erased mailbox.
type erasure struct {
	*cli.App
	id   [16]byte
	file string
	wait bool
}

func (e *erasure) flags(c *cobra.Command) {
	c.Flags().StringVar(&e.file, "out", "", "write the signed certificate to a new `FILE`")
	c.Flags().BoolVar(&e.wait, "wait", false, "wait until all nodes have erased the mailbox from their disks")
}

// checkOut refuses an --out that would fail after all the work.
func (e *erasure) checkOut() error {
	if _, err := os.Lstat(e.file); err == nil {
		return fail.Exists(e.file+" already exists", "choose another name for --out")
	}
	if _, err := os.Stat(filepath.Dir(e.file)); errors.Is(err, fs.ErrNotExist) {
		return fail.Usage("--out %s: no such directory", e.file)
	}
	return nil
}

func (e *erasure) show(ctx context.Context, name string) error {
	var signed *admin.Erasure
	err := e.Poll(ctx, func(ctx context.Context, c *client.Client) (done bool, err error) {
		if signed, err = admin.New(c).Erasure(ctx, name, e.id); err != nil {
			return false, err
		}
		e.id = signed.ID
		done = !e.wait || !slices.ContainsFunc(signed.Nodes, func(n admin.NodeErasure) bool {
			return !n.Erased && !n.Removed
		})
		if !done {
			e.Out.Step("%s", signed.Outstanding()[0])
		}
		return done, nil
	})
	if err == nil && e.wait && slices.ContainsFunc(signed.Nodes, func(n admin.NodeErasure) bool { return n.Removed }) {
		return cmp.Or[error](e.Out.Document(api.ErasureOf(signed)), &fail.Error{
			Exit: fail.ExitPartial, Code: "partial", Message: "a node that was forced out cannot confirm the erasure",
			Hint: "destroy its disk, run sealmq node rm NODE --destroyed, and then: sealmq erasure show " + name,
		})
	}
	if err == nil && e.file != "" {
		err = durable.Create(e.file, signed.Certificate, 0o644)
	}
	if err == nil {
		err = e.Out.Document(api.ErasureOf(signed))
	}
	if err == nil && e.file != "" && !e.Out.JSON {
		e.Out.Say("wrote the certificate to %s", e.file)
	}
	if err == nil && len(signed.Outstanding()) > 0 && !e.Out.JSON {
		e.Out.Say("check again later with: sealmq erasure show %s --out FILE", name)
	}
	return err
}

func newErasureShow(a *cli.App) *cobra.Command {
	e, id := &erasure{App: a}, ""
	c := &cobra.Command{
		Use: "show NAME", Short: "Show the progress of an erasure, signed by the nodes", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := hex.DecodeString(id)
			if err != nil || id != "" && len(b) != len(e.id) {
				return fail.Usage("--id %s: must be 32 hexadecimal digits", id)
			}
			copy(e.id[:], b)
			if err := e.checkOut(); err != nil {
				return err
			}
			return fail.HintOn(client.CodeNotFound, e.show(cmd.Context(), args[0]),
				"if the cluster was restored from a backup that does not contain the mailbox, only its ID is "+
					"recorded: add --id with the ID from the output of the restore or from an earlier certificate")
		},
	}
	c.Flags().StringVar(&id, "id", "", "select the mailbox by `ID` instead of the most recent one with this name")
	e.flags(c)
	return c
}

const erasureVerifyHelp = `Verifies the signatures of an erasure certificate and prints its contents. This works
offline. It needs only the certificate authority (CA) that had issued the nodes'
certificates at the time.

The exit code is 0 if the erasure was complete, 9 if it was incomplete, and 7 if the
certificate is not genuine.`

func newErasureVerify(a *cli.App) *cobra.Command {
	var ca string
	c := &cobra.Command{
		Use: "verify FILE", Short: "Verify an erasure certificate", Long: erasureVerifyHelp, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			read := readPEM
			if ca == "" {
				c, err := a.LoadContext()
				if err != nil {
					return fail.Advise(err, "specify the cluster's client CA with --ca FILE")
				}
				ca = c.CAFile()
				if c.HasCredentials() {
					read = func(string) ([]byte, error) { return provision.TrustedCAs(c) }
				}
			}
			trusted, err := read(ca)
			if err != nil {
				return err
			}
			authorities := x509.NewCertPool()
			if !authorities.AppendCertsFromPEM(trusted) {
				return fail.Usage("%s contains no PEM certificate", ca)
			}
			text, err := readPEM(args[0])
			if err != nil {
				return err
			}
			signed, err := admin.VerifyErasure(text, authorities)
			if errors.As(err, new(x509.UnknownAuthorityError)) {
				return fail.Advise(err,
					"if the cluster's CAs have been replaced since then, specify the old CA with --ca")
			} else if err != nil {
				return fail.Advise(err, "get a new one with: sealmq erasure show NAME --out FILE")
			}
			if err := a.Out.Document(api.ErasureOf(signed)); err != nil || len(signed.Outstanding()) == 0 {
				return err
			}
			return &fail.Error{Exit: fail.ExitPartial, Code: "partial",
				Hint:    "get a newer one with: sealmq erasure show NAME",
				Message: "the certificate is genuine, but the erasure was not complete"}
		},
	}
	c.Flags().StringVar(&ca, "ca", "", "`FILE` with the cluster's client CA certificate (default: the context's CA)")
	return c
}

// certificateBytes limits a certificate of erasure.
const certificateBytes = 4 << 20

func readPEM(path string) ([]byte, error) {
	text, err := textfile.ReadFile(path, certificateBytes)
	return text, fail.OfText(err)
}
