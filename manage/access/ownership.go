package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

// A title makes a reader: its holder can create the mailbox anew, and senders then seal to its key. A sender that
// starts empty cannot notice that, so the signer must. No title that overlaps another service's is signed without
// consent, and a grant is never such a consent.

// Ownership is who may own which mailboxes, as far as this machine can tell.
type Ownership struct {
	cluster Cluster
	signer  *ca.Organisation // nil unless this machine has its directory
	titles  map[Scope]bool   // those that are in force, and those that a renewal or a confirmation would bring back
	agreed  map[Scope]bool   // those in the register, which have had any consent that they need
	inForce map[Scope]bool   // those that the cluster stores, and that have not expired
}

// ReadOwnership reads the titles in the register and in the cluster. It does without a cluster that does not list them.
// A node gains nothing by a false list, because it can only add to what needs consent.
func (c Cluster) ReadOwnership(ctx context.Context) (o Ownership, err error) {
	o = Ownership{cluster: c, titles: map[Scope]bool{}, agreed: map[Scope]bool{}, inForce: map[Scope]bool{}}
	if o.signer, err = ca.OpenOrganisation(c.CA); err != nil {
		return o, err
	}
	if o.signer.CanSign() {
		registered, unread := o.signer.Statements()
		waiting, _, err := o.signer.Unconfirmed()
		if err := cmp.Or(unread, err); err != nil {
			return o, err
		}
		for i, s := range slices.Concat(registered, waiting) {
			if title := scopeOf(s); s.Kind == org.Title {
				o.titles[title], o.agreed[title] = true, o.agreed[title] || i < len(registered)
			}
		}
	}
	if c.Client == nil {
		return o, nil
	}
	ctx, cancel := c.RequestContext(ctx)
	defer cancel()
	stored, _ := readStatements(ctx, admin.New(c.Client))
	for _, s := range stored {
		isOwn := o.signer == nil || s.Signer.SpeaksFor(o.signer.Signer.Key)
		if s.Kind == org.Title && s.ValidAt(time.Now()) && isOwn {
			o.titles[scopeOf(s)], o.inForce[scopeOf(s)] = true, true
		}
	}
	return o, nil
}

// CheckExclusive returns an error if one of a subject's new titles would overlap that of another service.
func (o Ownership) CheckExclusive(subject string, resources ...string) error {
	for _, resource := range resources {
		title := Scope{subject, resource}
		if rival, found := o.findRival(title); found {
			return newOverlapError(title, rival)
		}
	}
	return nil
}

// findRival returns the title of another service that a new title would overlap. Signing a title of the register
// again changes nothing, and neither does one that is signed on another machine, so those have no rival.
func (o Ownership) findRival(title Scope) (rival Scope, found bool) {
	if o.agreed[title] || o.inForce[title] && !o.signer.CanSign() {
		return rival, false
	}
	development := tree.IsDevelopment(o.cluster.CA)
	var rivals []Scope
	for other := range o.titles {
		if !other.isDeveloper(development) && other.asTitle().Rivals(title.asTitle()) {
			rivals = append(rivals, other)
		}
	}
	if len(rivals) == 0 || title.isDeveloper(development) {
		return rival, false
	}
	return slices.MinFunc(rivals, compareScopes), true
}

// newOverlapError returns the refusal of a title that overlaps another.
func newOverlapError(title, rival Scope) error {
	return fail.Exists("nothing was changed, because "+describeOverlap(title, rival),
		"to move the mailboxes, first end the other ownership: "+renewal.WithdrawCommand(rival.asTitle())+
			"\nto share them, add --yes")
}

// EntitleGrantee signs the title for a grant that lets a subject create mailboxes, if it needs one. It returns an error
// of [fail.Unfinished] if that title stays open. The subject and the resource must be what the user has typed, never
// what the cluster has answered.
func (o Ownership) EntitleGrantee(ctx context.Context, subject, resource string) error {
	title, command := Scope{subject, resource}, ops.TitleCommand(subject, resource)
	rival, overlaps := o.findRival(title)
	switch {
	case o.signer == nil && ca.HasAuthorities(o.cluster.CA) && len(o.inForce) == 0: // The cluster has no organisation.
		return nil
	case (overlaps || !o.signer.CanSign()) && (o.inForce[title] || hasWiderTitle(o.inForce, title)):
		return nil
	case overlaps:
		return o.explainWithheld(title, rival)
	case !o.signer.CanSign():
		return fail.Unfinished("to sign the ownership, run this where the organisation's key is: "+command,
			"the grant is made, but senders refuse the mailboxes of %s until it has a title for %s", subject, resource)
	}
	statements, err := o.signer.SignGrant(subject, wire.ActionManage, resource)
	if err == nil {
		err = renewal.GiveStatements(ctx, o.cluster.Client, o.signer, statements)
	}
	return fail.UnfinishedBy(err, "then run this command again", "the grant is made, but has no title yet")
}

// explainWithheld says that a grant got no title because of a rival. Managing the mailboxes of another service needs
// none. The mailboxes under the subject's own name do need one, so for them it returns an error.
func (o Ownership) explainWithheld(title, rival Scope) error {
	message := fmt.Sprintf("%s gets no title for %s, because that would overlap the title of %s for %s", title.Subject,
		title.Resource, rival.Subject, rival.Resource)
	next := "to let it own and read these mailboxes too: " + ops.TitleCommand(title.Subject, title.Resource) + " --yes"
	if !(Scope{title.Subject, wire.OwnName}).includesResource(title) {
		o.cluster.Say("%s. It can manage these mailboxes, but senders refuse those that it creates\n  %s", message,
			next)
		return nil
	}
	return fail.Unfinished(next+"\nto move them, end the other ownership, and repeat this command: "+
		renewal.WithdrawCommand(rival.asTitle()), "the grant is made, but %s", message)
}

// CheckExclusive returns an error if the plan signs a new title that overlaps one which another service has afterwards.
// mayShare allows that, unless the file takes the other title from its service, and only the mode keeps it.
func (p *Plan) CheckExclusive(mayShare bool) error {
	after, added := map[Scope]bool{}, map[Scope]bool{}
	for _, title := range p.state.listAllTitles() {
		after[title] = true
	}
	for _, s := range p.steps {
		if title := (Scope{s.Subject, s.Resource}); s.isPendingTitle() {
			added[title] = !s.removes && p.state.registered[title] == nil
			after[title] = !s.removes
		}
	}
	var titles []Scope
	for title, stays := range after {
		if stays {
			titles = append(titles, title)
		}
	}
	slices.SortFunc(titles, compareScopes)
	for a, b := range p.state.allOverlaps(titles) {
		if !added[a] {
			a, b = b, a
		}
		switch {
		case !added[a]:
		case p.file.subjects[b.Subject] && !p.file.titles[b] && p.mode == Add:
			return fail.Exists("nothing was changed, because "+describeOverlap(a, b),
				"to move the mailboxes as the file says, add --prune. To share them, list both owners")
		case !mayShare:
			return newOverlapError(a, b)
		}
	}
	return nil
}
