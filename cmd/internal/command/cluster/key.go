package cluster

import (
	"context"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const keyHelp = `Each node encrypts its files with data keys, and encrypts the data keys with its root
key. Every node has its own keys. None of these keys can open a message.`

// NewKeyCommand returns the command "sealmq key".
func NewKeyCommand(a *cli.App) *cobra.Command {
	return cli.Group("key", "Show and rotate the keys for encryption at rest", keyHelp,
		newKeyStatus(a), newKeyRotate(a), newKeyNew(a))
}

func newKeyStatus(a *cli.App) *cobra.Command {
	var wait bool
	c := &cobra.Command{
		Use: "status [NODE...]", Short: "Show each node's keys and the progress of a rotation",
		Long: `Shows each node's keys and the progress of a rotation. DATA KEYS MADE is when the node
created its current data keys. LEFT TO SEAL is how much data is still encrypted with old
data keys. The rotation is complete when the node has re-encrypted or deleted that data.`,
		RunE: func(cmd *cobra.Command, nodes []string) error {
			return showKeys(cmd.Context(), a, (*admin.Client).KeyStatus, nodes, wait)
		},
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait until the old data keys are retired")
	return c
}

const keyRotateHelp = `Rotates the data keys of the named nodes, or of all nodes if none is named. Each node
re-encrypts all its data while it keeps serving clients, and retires its old keys when
no file needs them. The rotation resumes automatically after a restart.

With --root, the nodes switch to a new root key instead, which takes only a moment:

  1. Create a key on each node:   sealmq key new --credential sealmq-root-2
     or, as a plain file:         sealmq key new /etc/sealmq/root-2.key
  2. In the node's configuration, rename root_key to old_root_key, and set root_key to
     the new key. The node can now start with either key. For a credential, run
     "systemctl restart sealmq" on one host at a time.
  3. sealmq key rotate --root     The nodes reload their configuration. If a node fails,
                                  fix the cause and run the command again.
  4. Remove old_root_key from the configuration, and destroy the old key. For a
     credential, also remove its drop-in from /etc/systemd/system/sealmq.service.d.

If the old root key was stolen, also rotate the data keys afterwards.`

func newKeyRotate(a *cli.App) *cobra.Command {
	var root, wait bool
	c := &cobra.Command{
		Use: "rotate [NODE...]", Short: "Rotate the data keys or the root key", Long: keyRotateHelp,
		RunE: func(cmd *cobra.Command, nodes []string) error {
			if root {
				return showKeys(cmd.Context(), a, (*admin.Client).RotateRootKey, nodes, wait)
			}
			return showKeys(cmd.Context(), a, (*admin.Client).RotateDataKeys, nodes, wait)
		},
	}
	c.Flags().BoolVar(&root, "root", false, "switch to the root key that is set in each node's configuration")
	c.Flags().BoolVar(&wait, "wait", false, "wait until the old data keys are retired")
	return c
}

// keyRequest is a method of the client that nodes answer with their keys.
type keyRequest func(*admin.Client, context.Context, ...string) ([]admin.NodeKeys, error)

// showKeys makes a request and prints the answers. Each request has --timeout, but the wait has no limit.
func showKeys(ctx context.Context, a *cli.App, first keyRequest, nodes []string, wait bool) error {
	var all []admin.NodeKeys
	err := a.Poll(ctx, func(ctx context.Context, c *client.Client) (done bool, err error) {
		if all == nil {
			all, err = first(admin.New(c), ctx, nodes...)
		}
		done, left := true, uint64(0)
		for i, n := range all {
			if !wait || n.OldKeys == 0 || n.Err != nil {
				continue
			}
			now, err := admin.New(c).KeyStatus(ctx, n.Node)
			if err != nil {
				return false, err
			}
			if now[0].Obstacle != n.Obstacle && now[0].Obstacle != "" {
				a.Out.Say("%s: %s", n.Node, now[0].Obstacle)
			}
			all[i], done, left = now[0], done && now[0].OldKeys == 0, left+now[0].OldBytes
		}
		if !done {
			a.Out.Step("%s still encrypted with old data keys", human.Bytes(int64(left)))
		}
		return done, err
	})
	if err != nil {
		return err
	}
	d, results := api.Keys{Kind: "Keys"}, fail.Tally{}
	for _, n := range all {
		results.Add(n.Node, n.Err)
		d.Nodes = append(d.Nodes, api.KeysNodeOf(n))
	}
	if results.Done > 0 {
		if err := a.Out.Document(d); err != nil {
			return err
		}
	}
	return results.Err()
}

func newKeyNew(a *cli.App) *cobra.Command {
	var credential bool
	c := &cobra.Command{
		Use: "new FILE", Short: "Generate a root key file", Args: cobra.ExactArgs(1),
		Long: `Generates a root key file. With --credential, FILE is a name in /etc/credstore.encrypted.
systemd-creds encrypts the key, and a drop-in gives it to the unit sealmq from its next
start. Run that as root on the node's host.`,
		RunE: func(_ *cobra.Command, args []string) error {
			if !credential {
				return createKeyFile(a, args[0])
			}
			if err := install.CreateCredential(args[0], a.Out.Say); err != nil {
				return err
			}
			return a.Out.Document(api.DoneOf("made", "cred:"+args[0]))
		},
	}
	c.Flags().BoolVar(&credential, "credential", false, "store the key as an encrypted systemd credential")
	return c
}

func createKeyFile(a *cli.App, path string) error {
	if err := atrest.NewKeyFile(path); errors.Is(err, fs.ErrExist) {
		return fail.Exists(path+" already exists", "choose another name: a node may need the existing key")
	} else if err != nil {
		return err
	}
	root, err := atrest.KeyFileRoot(path)
	if err != nil {
		return err
	}
	return a.Out.Document(api.DoneOf("made", root.ID()))
}
