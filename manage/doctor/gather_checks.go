package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

// mostChecked limits the mailboxes for which one diagnosis rehearses a send.
const mostChecked = 200

const signatureTroubles = wire.TroubleUnsigned | wire.TroubleSignatureEnding

// OwnName is the result of [client.Client.CheckName].
type OwnName struct {
	Ends    time.Time
	Refused error
}

// CheckOwnName finds out whether receivers accept the client's name.
func CheckOwnName(ctx context.Context, c *client.Client) (OwnName, error) {
	if !isService(c) {
		return OwnName{}, nil
	}
	ends, err := c.CheckName(ctx)
	if errors.Is(err, client.CodeKeyChanged) {
		return OwnName{Refused: err}, nil
	}
	return OwnName{Ends: ends}, err
}

// isService reports whether the client is connected as a service, whose principal has no role prefix.
func isService(c *client.Client) bool { return !strings.Contains(c.Principal(), "/") }

// CheckMailboxes is [client.Client.CheckMailboxes] for mailboxes that the nodes have described. An operator goes by the
// organisation in the newest certificate.
func CheckMailboxes(ctx context.Context, c *client.Client, all ...client.Condition) ([]client.MailboxCheck, error) {
	var names []string
	for _, box := range all {
		names = append(names, box.Name)
	}
	var key [32]byte
	if len(all) > 0 && !isService(c) {
		certificates, _ := admin.New(c).Certificates(ctx) // Without them, the findings only lack their details.
		if rules := NewestRules(certificates); rules != nil {
			key = rules.Signer.Key
		}
	}
	checks, err := c.CheckMailboxes(ctx, key, names...)
	if !isService(c) {
		for i := range checks {
			noteBlockedOwner(ctx, c, &checks[i])
		}
	}
	return checks, err
}

// rehearseSends rehearses sends. A service does so for the mailboxes to which it may send. An operator does so for one
// mailbox with each trouble of signatures, since the nodes have applied the same rules to all of them.
func (f *Facts) rehearseSends(ctx context.Context, c *client.Client) {
	var err error
	f.OwnName, err = CheckOwnName(ctx, c)
	f.noteFailure("signed name", err)
	f.Checks, err = CheckMailboxes(ctx, c, f.chooseMailboxesToCheck(ctx, c)...)
	f.noteFailure("sends", err)
	for _, check := range f.Checks {
		if !errors.Is(check.Err, client.CodeNotFound) { // It was deleted meanwhile.
			f.noteFailure("sends", check.Err)
		}
	}
}

// chooseMailboxesToCheck returns the mailboxes for which rehearseSends rehearses a send. For a service, these are at
// most mostChecked of its destinations. For an operator, it is one example of each trouble with signatures.
func (f *Facts) chooseMailboxesToCheck(ctx context.Context, c *client.Client) (chosen []client.Condition) {
	if isService(c) {
		names, more, err := c.Destinations(ctx)
		f.noteFailure("sends", err)
		for _, name := range names[:min(len(names), mostChecked)] {
			chosen = append(chosen, client.Condition{Name: name})
		}
		if more || len(chosen) < len(names) {
			f.Unchecked["sends"] = fmt.Sprintf("only %d of the mailboxes that this service may send to were checked; "+
				"for another one: sealmq mailbox explain NAME", len(chosen))
		}
	} else if f.Troubled != nil {
		left := signatureTroubles
		for _, box := range f.Troubled.First {
			if box.Troubles&left != 0 {
				chosen = append(chosen, box)
				left &^= box.Troubles
			}
		}
	}
	return chosen
}

// findOtherKeys returns the owners whose mailboxes have another key than the one that the organisation has signed.
func findOtherKeys(ctx context.Context, c *client.Client, key [32]byte) (map[string]bool, error) {
	flagged, err := c.SurveyMailboxes(ctx, client.SurveyOptions{Troubles: wire.TroubleUnsigned, Limit: mostChecked})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, box := range flagged.First {
		names = append(names, box.Name)
	}
	checks, err := c.CheckMailboxes(ctx, key, names...)
	owners := map[string]bool{}
	for _, check := range checks {
		if check.OtherKey != "" {
			owners[check.OtherKey] = true
		}
	}
	return owners, err
}
