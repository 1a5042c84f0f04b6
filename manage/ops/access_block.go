package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// Blocking is the block of a name, with what was known of the name before.
type Blocking struct {
	IsNameCertain bool // nobody has typed the name, so an unknown one is no reason for a warning

	access Access
	name   string

	known     *admin.Principals // nil if the nodes have not answered
	principal *admin.Principal
	certified bool      // it has a certificate or an account
	newest    time.Time // when its newest certificate was issued
	near      []string  // the names that may have been meant
}

// PlanBlock looks up a name, and changes nothing. A block may be urgent, so it uses only half the time of ctx.
func (a Access) PlanBlock(ctx context.Context, name string) *Blocking {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	issued := a.Issued()
	b := &Blocking{access: a, name: name, principal: new(admin.Principal), newest: issued[name]}
	if known, err := admin.New(a.Client).Principals(ctx, name); err == nil {
		b.known = known
		b.principal = cmp.Or(known.ByName[name], b.principal)
		b.certified = known.ByName[name] != nil && strings.HasPrefix(name, fail.PersonPrefix)
	}
	for _, certificate := range b.principal.Certificates {
		if certificate.Issued.After(b.newest) {
			b.newest = certificate.Issued
		}
	}
	b.certified = b.certified || !b.newest.IsZero() || name == a.Client.Principal()
	if b.certified {
		return b
	}
	names := slices.Collect(maps.Keys(issued))
	if b.known != nil {
		if all, err := admin.New(a.Client).Principals(ctx, ""); err == nil {
			names = slices.AppendSeq(names, maps.Keys(all.ByName))
		}
	}
	b.near = NearPrincipals(name, names)
	return b
}

// IsUnknown reports whether the nodes have answered that the name has no grant, mailbox, connection or certificate.
func (b *Blocking) IsUnknown() bool {
	return b.known != nil && !b.certified && b.principal.Grants+b.principal.Granted+b.principal.Mailboxes == 0
}

// MeansPerson reports whether the name is unknown, but is that of an account.
func (b *Blocking) MeansPerson() bool {
	return b.IsUnknown() && slices.Contains(b.near, fail.PersonPrefix+b.name)
}

// Run blocks the name. Pass its result to [Blocking.CheckComplete].
func (b *Blocking) Run(ctx context.Context) (api.Blocked, error) {
	var before time.Time
	var late []string
	err := b.access.endAccess(ctx, b.name, func() (err error) {
		before, late, err = admin.New(b.access.Client).Block(ctx, b.name)
		return err
	})
	if err != nil {
		return api.Blocked{}, fail.NeedsAdmin(b.access.Client, err)
	}
	d := api.Blocked{Kind: "Blocked", Name: b.name, Before: api.Time(before)}
	if !b.IsNameCertain && !isUsualPrincipal(b.name) {
		b.sayDoubts()
	}
	if b.known != nil {
		d.Connections = new(0)
		if len(b.known.Unanswered) > 0 {
			b.access.Say("the count does not include connections to %s", strings.Join(b.known.Unanswered, ", "))
		}
	}
	for _, certificate := range b.principal.Certificates {
		if certificate.Issued.Before(before) {
			*d.Connections += certificate.Connections
		}
	}
	b.sayWhatStays(before, late)
	return d, nil
}

// sayDoubts says why the name may be mistyped.
func (b *Blocking) sayDoubts() {
	a, meant := b.access, fail.DidYouMean(b.near)
	nothing := fmt.Sprintf("%s has no grant, mailbox, connection or certificate here%s", b.name, meant)
	switch {
	case b.known == nil:
		a.Say("the nodes did not report whether %s exists or how many connections it had%s", b.name, meant)
	case b.IsUnknown():
		a.Leave(NewUnknownName(nothing+"\nif the name is mistyped, the service that you meant still has access",
			"end this block with sealmq unblock NAME"))
	case !b.certified:
		a.Say("no certificate of %s was found%s", b.name, meant)
	}
}

// sayWhatStays tells the user which nodes have not applied a block, which grants remain in effect, and whether the
// block extends into the future.
func (b *Blocking) sayWhatStays(before time.Time, late []string) {
	a := b.access
	a.sayLate(late, "will not serve clients until the block is applied there")
	if len(late) > 0 && strings.Contains(b.name, "/") {
		a.Say("until then, %s can still read the status and the metrics of %s", b.name, strings.Join(late, ", "))
	}
	if b.principal.Granted > 0 {
		a.Say("%s created %d grant(s), which remain in effect. List them with: sealmq audit ls --by %[1]s", b.name,
			b.principal.Granted)
	}
	if time.Until(before) > time.Minute {
		a.Say("the block extends into the future because a clock is or was ahead: a new certificate works only "+
			"if it is dated %s or later", api.Time(before))
	}
}

// CheckComplete returns an error if the block has missed a certificate.
func (b *Blocking) CheckComplete(d api.Blocked) error {
	switch {
	case strings.HasPrefix(b.name, fail.PersonPrefix): // The block of a person covers certificates of any date.
	case b.name == b.access.Client.Principal():
		b.access.Say("the certificate that you are using and newer ones are not blocked. If this certificate was "+
			"stolen, first replace its key: sealmq renew --new-keys %s", b.name)
	case !b.newest.Before(time.Time(d.Before)):
		return fail.Unfinished("the clock of the machine that issued the certificate was ahead of the cluster's. "+
			"Remove the principal's grants, and block it again after it has connected or after that date",
			"a certificate of %s is dated %s and is not blocked", b.name, api.Time(b.newest))
	}
	return nil
}

// Unblock restores the access of a name. It succeeds for a known name that is not blocked.
func (a Access) Unblock(ctx context.Context, name string) error {
	late, err := admin.New(a.Client).Unblock(ctx, name)
	if a.wasRemovedBefore(ctx, name, err) {
		a.Say("%s was not blocked", name)
		return nil
	}
	if errors.Is(err, client.CodeNotFound) {
		blocks, _ := client.Collect(admin.New(a.Client).Blocks(ctx))
		var names []string
		for _, b := range blocks {
			names = append(names, b.Principal)
		}
		return fail.HintOn(client.CodeNotFound, err, "sealmq block ls lists the blocked names%s",
			fail.DidYouMean(NearPrincipals(name, names)))
	}
	a.sayLate(late, "may reject the unblocked name for a while")
	return fail.NeedsAdmin(a.Client, err)
}
