package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/durable"
)

const mailboxEraseHelp = `Deletes a mailbox, and destroys the keys without which no copy of its messages can be
read: on every node, and within 7 days in every backup. No restore brings it back. It
takes an operator, or admin and stat on ">", and asks for the name once more.

Each node writes all that it stores once more for this, in the background. Erasures that
come close together share that work. "sealmq erasure show" says how far it is.

Erase a mailbox instead of deleting it: after "mailbox rm" there is none to erase.`

func newMailboxErase(a *app) *cobra.Command {
	e, again := &erasure{app: a}, ""
	c := &cobra.Command{
		Use: "erase NAME", Short: "Make a mailbox unreadable for good, in backups too", Long: mailboxEraseHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if err := e.checkOut(); err != nil {
				return err
			}
			if again == "" && isTerminal(a.stdin) {
				fmt.Fprintf(a.out.stderr, "This erases %s for good, in backups too. Type its name again: ", name)
				again, _ = bufio.NewReader(a.stdin).ReadString('\n')
			}
			if again = strings.TrimSpace(again); again == "" {
				return usage("this erases %s for good, in backups too: add --confirm with its name", name)
			} else if again != name {
				return usage("%q is not %q: nothing was erased", again, name)
			}
			err := a.with(cmd.Context(), func(ctx context.Context, c *client.Client) (err error) {
				e.id, err = c.EraseMailbox(ctx, name)
				return hintOn(client.CodeNotFound, err, "if it is erased already: sealmq erasure show %s", name)
			})
			if err != nil {
				return err
			}
			if err := e.show(cmd.Context(), name); err != nil {
				return &failure{exit: exitPartial, code: "partial", message: explain(err).message,
					hint: "the erasure goes on all the same: sealmq erasure show " + name}
			}
			return nil
		},
	}
	c.Flags().StringVar(&again, "confirm", "", "the `NAME` once more, instead of typing it")
	e.flags(c)
	return c
}

func newErasure(a *app) *cobra.Command {
	return group("erasure", "Get and check certificates for erased mailboxes", newErasureShow(a), newErasureVerify(a))
}

// erasure asks for the certificate of an erased mailbox.
type erasure struct {
	*app
	id   [16]byte
	file string
	wait bool
}

func (e *erasure) flags(c *cobra.Command) {
	c.Flags().StringVar(&e.file, "out", "", "write the signed certificate to a new `FILE`")
	c.Flags().BoolVar(&e.wait, "wait", false, "wait until it is off the disks of all nodes")
}

// checkOut refuses an --out that would fail after all the work.
func (e *erasure) checkOut() error {
	if _, err := os.Lstat(e.file); err == nil {
		return &failure{exit: exitConflict, code: "exists", message: e.file + " exists already",
			hint: "choose another name for --out"}
	}
	if _, err := os.Stat(filepath.Dir(e.file)); errors.Is(err, fs.ErrNotExist) {
		return usage("--out %s: no such directory", e.file)
	}
	return nil
}

func (e *erasure) show(ctx context.Context, name string) error {
	var signed *client.Erasure
	err := e.poll(ctx, func(ctx context.Context, c *client.Client) (done bool, err error) {
		if signed, err = c.Erasure(ctx, name, e.id); err != nil {
			return false, err
		}
		e.id = signed.ID
		done = !e.wait || !slices.ContainsFunc(signed.Nodes, func(n client.NodeErasure) bool { return !n.Erased })
		if !done {
			e.out.step("%s", signed.Outstanding()[0])
		}
		return done, nil
	})
	if err == nil && e.file != "" {
		err = durable.Create(e.file, signed.Certificate, 0o644)
	}
	if err == nil {
		err = e.out.document(erasureDocOf(signed))
	}
	if err == nil && e.file != "" && !e.out.json {
		e.out.say("wrote the certificate to %s", e.file)
	}
	if err == nil && len(signed.Outstanding()) > 0 && !e.out.json {
		e.out.say("ask again later with: sealmq erasure show %s --out FILE", name)
	}
	return err
}

func newErasureShow(a *app) *cobra.Command {
	e, id := &erasure{app: a}, ""
	c := &cobra.Command{
		Use: "show NAME", Short: "Have the nodes sign how far an erasure is", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := hex.DecodeString(id)
			if err != nil || id != "" && len(b) != len(e.id) {
				return usage("--id %s: must be 32 hexadecimal digits", id)
			}
			copy(e.id[:], b)
			if err := e.checkOut(); err != nil {
				return err
			}
			return hintOn(client.CodeNotFound, e.show(cmd.Context(), args[0]),
				"if the cluster was restored from a backup that lacks the mailbox, it knows only the id: add --id "+
					"from the output of the restore, or from an earlier certificate")
		},
	}
	c.Flags().StringVar(&id, "id", "", "the mailbox with this `ID`, and not the last one of that name")
	e.flags(c)
	return c
}

const erasureVerifyHelp = `Checks the signatures of a certificate of erasure, and prints what it says. It needs no
cluster, only the authority that had signed the nodes' certificates at the time.

The exit code is 0 if the erasure was complete, 9 if something was outstanding, and 7 if
the certificate is not genuine.`

func newErasureVerify(a *app) *cobra.Command {
	var ca string
	c := &cobra.Command{
		Use: "verify FILE", Short: "Check a certificate of erasure", Long: erasureVerifyHelp, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if ca == "" {
				c, err := a.loadContext()
				if err != nil {
					return advise(err, "name the cluster's client authority with --ca FILE")
				}
				ca = c.CAFile()
			}
			trusted, err := readPEM(ca)
			if err != nil {
				return err
			}
			authorities := x509.NewCertPool()
			if !authorities.AppendCertsFromPEM(trusted) {
				return usage("%s holds no PEM certificate", ca)
			}
			text, err := readPEM(args[0])
			if err != nil {
				return err
			}
			signed, err := client.VerifyErasure(text, authorities)
			if errors.As(err, new(x509.UnknownAuthorityError)) {
				return advise(err, "if the cluster's authorities were replaced since, name the old one with --ca")
			} else if err != nil {
				return advise(err, "get a new one with: sealmq erasure show NAME --out FILE")
			}
			if err := a.out.document(erasureDocOf(signed)); err != nil || len(signed.Outstanding()) == 0 {
				return err
			}
			return &failure{exit: exitPartial, code: "partial", hint: "get a newer one with: sealmq erasure show",
				message: "the certificate is genuine, but the erasure was not complete"}
		},
	}
	c.Flags().StringVar(&ca, "ca", "", "`FILE` with the cluster's client authority (else that of the context)")
	return c
}

func readPEM(path string) ([]byte, error) {
	const most = 4 << 20
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, most))
	if len(b) == most {
		err = usage("%s is too large for a certificate", path)
	}
	return b, err
}

type erasureDoc struct {
	Kind         string        `json:"kind"`
	State        string        `json:"state"` // complete or outstanding
	Name         string        `json:"name"`
	ID           string        `json:"id"`
	Cluster      string        `json:"cluster"`
	Restored     bool          `json:"restored"`
	AskedAt      stamp         `json:"asked_at"`
	Nodes        []erasureNode `json:"nodes"`
	Backups      bool          `json:"backups"`
	Shipped      bool          `json:"ledger_shipped"`
	SecretsUntil stamp         `json:"in_backups_until"`
	Outstanding  []string      `json:"outstanding"`
}

type erasureNode struct {
	Node     string `json:"node"`
	Erased   bool   `json:"erased"`
	SignedAt stamp  `json:"signed_at"`
}

func erasureDocOf(e *client.Erasure) erasureDoc {
	d := erasureDoc{
		Kind: "Erasure", State: "complete", Name: e.Name, ID: hex.EncodeToString(e.ID[:]), Cluster: e.Cluster,
		Restored: e.Restored, AskedAt: stamp(e.Asked), Backups: e.Backups, Shipped: e.Shipped,
		SecretsUntil: stamp(e.SecretsUntil), Outstanding: append([]string{}, e.Outstanding()...),
	}
	if len(d.Outstanding) > 0 {
		d.State = "outstanding"
	}
	for _, n := range e.Nodes {
		d.Nodes = append(d.Nodes, erasureNode{n.Node, n.Erased, stamp(n.Signed)})
	}
	return d
}

func (d erasureDoc) render(p *page) {
	rows := [][]string{
		{"erasure", d.State}, {"mailbox", cmp.Or(d.Name, "-")}, {"id", d.ID}, {"cluster", d.Cluster},
		{"asked for", d.AskedAt.String()},
	}
	for _, n := range d.Nodes {
		if n.Erased {
			rows = append(rows, []string{"erased", fmt.Sprintf("node %s, signed %s", n.Node, n.SignedAt)})
		}
	}
	if !d.Backups {
		rows = append(rows, []string{"backups", "not set up"})
	} else if d.Shipped {
		rows = append(rows, []string{"ledger", "at the destination: no restore brings the mailbox back"})
	}
	for _, left := range d.Outstanding {
		rows = append(rows, []string{"outstanding", left})
	}
	rows = append(rows, []string{"not covered", "copies, exports, and destinations that backups went to formerly"})
	if d.Backups {
		rows = append(rows, []string{"not covered", "the store's own soft deletion, replicas and snapshots"})
	}
	if d.Restored {
		rows = append(rows, []string{"not covered", "disks and backups of the cluster that this one was restored from"})
	}
	p.table(nil, rows)
}

// erasedDoc is an erasure that a restore has taken from the ledger.
type erasedDoc struct {
	Name string `json:"name"` // empty if the backup does not have the mailbox
	ID   string `json:"id"`
}

func erasedDocs(erasures []node.RestoredErasure) []erasedDoc {
	docs := []erasedDoc{}
	for _, e := range erasures {
		docs = append(docs, erasedDoc{e.Name, hex.EncodeToString(e.ID[:])})
	}
	return docs
}

func erasedRows(erasures []erasedDoc) (rows [][]string) {
	for _, e := range erasures {
		name := cmp.Or(e.Name, "a mailbox that is not in this backup")
		rows = append(rows, []string{"erased since", fmt.Sprintf("%s, id %s", name, e.ID)})
	}
	return rows
}
