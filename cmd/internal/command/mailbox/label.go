package mailbox

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const labelHelp = `Changes the labels of a mailbox, and prints them. With only a name, it prints them.

Labels are pairs of text that describe a mailbox. Only the owner can change them, and signs
them. Anybody who may send to the mailbox, receive from it, show it or manage it can read
them. Labels are not encrypted, so the nodes can read them too.

If the labels do not verify, for example after "sealmq id new --replace", review them with
--unverified. Then sign them with --adopt, or start again with --clear.`

// labelRequest is what the arguments and flags of "mailbox label" ask for.
type labelRequest struct {
	set               map[string]string
	remove            []string
	clear, unverified bool
	adopt             string
}

func newLabel(a *cli.App) *cobra.Command {
	r := labelRequest{set: map[string]string{}}
	c := &cobra.Command{
		Use: "label NAME [KEY=VALUE...]", Short: "Show or change the labels of a mailbox", Long: labelHelp,
		Args: cobra.MinimumNArgs(1),
		Example: `  sealmq mailbox label orders team=billing tier=gold
  sealmq mailbox label orders --rm tier`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.parse(args[1:]); err != nil {
				return err
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				labels, err := r.run(ctx, c, args[0])
				if err != nil {
					return err
				}
				d := api.Labels{Kind: "Labels", Mailbox: args[0], Labels: labels}
				if r.unverified {
					d.Digest = labelDigest(labels)
				} else if len(labels) == 0 && !a.Out.JSON {
					a.Out.Say("%s has no labels", args[0])
				}
				return a.Out.Document(d)
			})
		},
	}
	c.Flags().StringArrayVar(&r.remove, "rm", nil, "remove the label with this `KEY`")
	c.Flags().BoolVar(&r.clear, "clear", false, "remove all labels that are not given, even if they do not verify")
	c.Flags().BoolVar(&r.unverified, "unverified", false, "print the labels without verifying who has signed them")
	c.Flags().StringVar(&r.adopt, "adopt", "", "sign the labels for which --unverified has printed this `DIGEST`")
	return c
}

func (r *labelRequest) parse(pairs []string) error {
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return fail.Usage("%.64q is not a label: write KEY=VALUE", pair)
		}
		r.set[key] = value
	}
	changes := len(r.set) > 0 || len(r.remove) > 0 || r.clear
	if r.unverified && (changes || r.adopt != "") || r.adopt != "" && changes {
		return fail.Usage("--unverified and --adopt cannot be combined with each other or with changes")
	}
	for _, key := range r.remove {
		if _, set := r.set[key]; set {
			return fail.Usage("the label %.64q cannot be both set and removed", key)
		}
	}
	return nil
}

// run returns the labels that the mailbox has afterwards.
func (r *labelRequest) run(ctx context.Context, c *client.Client, name string) (map[string]string, error) {
	switch {
	case r.unverified:
		return c.UnverifiedLabels(ctx, name)
	case r.adopt != "":
		labels, err := c.UnverifiedLabels(ctx, name)
		if err != nil {
			return nil, err
		}
		// Without the digest, a node could show one set of labels for the review and have another one signed.
		if labelDigest(labels) != r.adopt {
			return nil, fail.Usage("the labels do not have this digest: review them again with --unverified")
		}
		return labels, c.ReplaceLabels(ctx, name, labels)
	case r.clear:
		return r.set, c.ReplaceLabels(ctx, name, r.set)
	case len(r.set) == 0 && len(r.remove) == 0:
		return c.Labels(ctx, name)
	}
	return c.UpdateLabels(ctx, name, func(labels map[string]string) error {
		for _, key := range r.remove {
			delete(labels, key)
		}
		maps.Copy(labels, r.set)
		return nil
	})
}

func labelDigest(labels map[string]string) string {
	text, _ := json.Marshal(labels) // A map of strings always has an encoding, with sorted keys.
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16])
}
