package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// Mode says what a [Plan] is for.
type Mode int

// The modes.
const (
	Check Mode = iota // The plan is only shown.
	Add               // What the file lacks is kept.
	Prune             // What the file lacks is removed.
)

// Plan is the difference between a file and a cluster.
type Plan struct {
	Warnings []string // the likely mistakes

	cluster Cluster
	file    *File
	state   *state
	mode    Mode
	// steps has titles before their grants, and additions before removals. An interrupted run therefore leaves every
	// service the access that the cluster and the file agree on. Only withdrawals that make room for titles come first.
	steps []*step
	// noRoom is the refusal of the plan if the cluster cannot store all its titles.
	noRoom error
}

type step struct {
	api.AccessChange
	removes  bool                        // it needs [Prune]
	needsKey bool                        // it lets a service own more
	perform  func(context.Context) error // nil if only another command can do it
}

func (s *step) isPendingTitle() bool { return s.What == "title" && s.State == api.AccessPending }

// Compare returns the steps that make the cluster match a file. It changes nothing.
func (c Cluster) Compare(ctx context.Context, f *File, mode Mode) (*Plan, error) {
	s, err := c.readState(ctx, mode == Check)
	if err != nil {
		return nil, err
	}
	return c.buildPlan(f, s, mode), nil
}

// buildPlan returns the steps that would make the cluster's state match the file, with warnings. It changes nothing. In
// the mode [Add], removals are marked as kept.
func (c Cluster) buildPlan(f *File, s *state, mode Mode) *Plan {
	p := &Plan{cluster: c, file: f, state: s, mode: mode, Warnings: s.listWarnings(f)}
	p.planTitles()
	p.planGrants()
	p.planQuotas()
	p.holdBackUnusableServices()
	p.planRemovals()
	for _, step := range p.steps {
		if step.removes && mode == Add {
			step.State = api.AccessKept
		}
	}
	p.makeRoomForTitles()
	for _, name := range s.listUncovered(f.subjects) {
		p.warn("%s is not in the file, but can connect and use the %d mailbox(es) that it owns. This blocks it, and "+
			"removes its grants and titles: sealmq service rm %[1]s", name, s.services[name].mailboxes)
	}
	return p
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// addStep appends a pending step that perform carries out, and returns it.
func (p *Plan) addStep(change, what string, g Grant, perform func(context.Context) error) *step {
	s := &step{removes: change == api.AccessRemove, perform: perform, AccessChange: api.AccessChange{
		Change: change, What: what, Subject: g.Subject, Actions: g.Actions.Names(), Resource: g.Resource,
		State: api.AccessPending,
	}}
	p.steps = append(p.steps, s)
	return s
}

// planTitles adds a step for each title of the file that the cluster does not hold. Without an organisation, it only
// warns.
func (p *Plan) planTitles() {
	if !p.state.exists() {
		if len(p.file.titles) > 0 {
			p.warn("the cluster has no organisation, so owners get their grants but no titles. See: sealmq org init")
		}
		return
	}
	for _, title := range p.file.listTitles() {
		if !p.state.holdsTitle(title) {
			sign := func(ctx context.Context) error { return p.signTitle(ctx, title) }
			p.addStep(api.AccessAdd, "title", Grant{Scope: title}, sign).needsKey = true
		}
	}
}

// planGrants adds a step for each grant of the file that is missing from the cluster, or has other rate limits there.
func (p *Plan) planGrants() {
	for _, g := range p.file.listGrants() {
		wanted := p.file.grants[g]
		present, exists := p.state.grants[g]
		ensure := func(ctx context.Context) error { return p.ensureGrant(ctx, g, present, wanted) }
		if !exists {
			s := p.addStep(api.AccessAdd, "grant", g, ensure)
			s.To = api.DescribeLimits(wanted)
			s.needsKey = !p.state.absent && org.CreatesMailboxes(g.Actions) && !p.state.titles[g.Scope] &&
				!hasWiderTitle(p.state.titles, g.Scope)
		} else if present != wanted {
			s := p.addStep(api.AccessUpdate, "grant", g, ensure)
			s.From, s.To = api.DescribeLimits(present), api.DescribeLimits(wanted)
			s.removes = dropsLimit(present, wanted)
		}
	}
}

// dropsLimit reports whether wanted lacks a rate limit that present has.
func dropsLimit(present, wanted admin.GrantLimits) bool {
	return present.Messages.Count > 0 && wanted.Messages.Count == 0 ||
		present.Bytes.Count > 0 && wanted.Bytes.Count == 0
}

// planQuotas adds a step for each quota of the file that is missing from the cluster, or differs there.
func (p *Plan) planQuotas() {
	for _, owner := range slices.Sorted(maps.Keys(p.file.quotas)) {
		if present := p.state.quotas[owner]; present == 0 {
			p.addQuotaStep(api.AccessAdd, owner)
		} else if present != p.file.quotas[owner] {
			p.addQuotaStep(api.AccessUpdate, owner)
		}
	}
}

func (p *Plan) addQuotaStep(change, owner string) {
	set := func(ctx context.Context) error { return p.setQuota(ctx, owner, p.file.quotas[owner]) }
	s := p.addStep(change, "quota", Grant{Scope: Scope{Subject: owner}}, set)
	s.From, s.To = api.ExactSize(p.state.quotas[owner]), api.ExactSize(p.file.quotas[owner])
}

// holdBackUnusableServices marks the steps for missing and blocked services as waiting, and adds a step with the
// command that the operator must run first. "service add" refuses a name that has a grant, and the file may be older
// than the removal of a blocked service.
func (p *Plan) holdBackUnusableServices() {
	granted, mentioned, gaining := map[string]bool{}, map[string]bool{}, map[string][]*step{}
	for g := range p.state.grants {
		granted[g.Subject] = true
	}
	for title := range p.state.titles {
		mentioned[title.Subject] = true
	}
	for _, s := range p.steps {
		gaining[s.Subject] = append(gaining[s.Subject], s)
	}
	wanted := map[string][]Grant{}
	for _, g := range p.file.listGrants() {
		wanted[g.Subject] = append(wanted[g.Subject], g)
	}
	for _, name := range slices.Sorted(maps.Keys(p.file.subjects)) {
		found, change, command := p.state.services[name], api.AccessAdd, ""
		isComplete := len(gaining[name]) == 0 && (mentioned[name] || p.state.quotas[name] > 0)
		switch {
		case found == nil && !isPattern(name) && !granted[name] && !isComplete:
			command = p.file.composeAdd(name, wanted[name])
		case found != nil && found.blocked && len(gaining[name]) > 0:
			change, command = api.AccessUnblock, "sealmq unblock "+name
		default:
			continue
		}
		manual := p.addStep(change, "service", Grant{Scope: Scope{Subject: name}}, nil)
		manual.Command = command
		for _, s := range append(gaining[name], manual) {
			s.State, s.removes = api.AccessWaiting, false
		}
	}
}

// composeAdd returns the command that creates a service with some grants. Names and patterns cannot contain a quote.
func (f *File) composeAdd(name string, grants []Grant) string {
	words := []string{"sealmq service add", name}
	for _, g := range grants {
		if g.Actions == wire.ActionManage && f.titles[g.Scope] {
			words = append(words, "--owns '"+g.Resource+"'")
		} else if g.Actions == wire.ActionSend && f.grants[g] == (admin.GrantLimits{}) {
			words = append(words, "--sends '"+g.Resource+"'")
		}
	}
	return strings.Join(append(words, "--out", name+".creds"), " ")
}

// planRemovals adds a step for each grant, title and quota of the cluster that the file lacks.
func (p *Plan) planRemovals() {
	for _, g := range p.state.listGrants() {
		if _, wanted := p.file.grants[g]; !wanted {
			remove := func(ctx context.Context) error { return p.removeGrant(ctx, g) }
			p.addStep(api.AccessRemove, "grant", g, remove).From = api.DescribeLimits(p.state.grants[g])
		}
	}
	for _, title := range p.state.listAllTitles() {
		if !p.file.titles[title] {
			withdraw := func(ctx context.Context) error { return p.withdrawTitle(ctx, title) }
			p.addStep(api.AccessRemove, "title", Grant{Scope: title}, withdraw)
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(p.state.quotas)) {
		if p.file.quotas[owner] == 0 {
			p.addQuotaStep(api.AccessRemove, owner)
		}
	}
}

// makeRoomForTitles moves as many withdrawals to the front as the new titles need. If they are too few, it sets
// p.noRoom and warns.
func (p *Plan) makeRoomForTitles() {
	counts, present, growing := map[string]int{}, map[Scope]bool{}, map[string]bool{}
	for _, title := range p.state.listAllTitles() {
		counts[title.asTitle().Shelf()]++
		present[title] = true
	}
	for _, s := range p.steps {
		title := Scope{s.Subject, s.Resource}
		if !s.isPendingTitle() || s.removes {
			continue
		}
		growing[title.asTitle().Shelf()] = true
		if !present[title] {
			counts[title.asTitle().Shelf()]++
		}
	}
	var first, rest []*step
	for _, s := range p.steps {
		shelf := Scope{s.Subject, s.Resource}.asTitle().Shelf()
		if s.isPendingTitle() && s.removes && growing[shelf] && counts[shelf] > org.MaxTitles(shelf) {
			counts[shelf]--
			first = append(first, s)
		} else {
			rest = append(rest, s)
		}
	}
	p.steps = append(first, rest...)
	for _, shelf := range slices.Sorted(maps.Keys(growing)) {
		if counts[shelf] > org.MaxTitles(shelf) {
			p.noRoom = ca.NewTooManyTitlesError(shelf)
			p.warn("%v", p.noRoom)
		}
	}
}

// CheckSigning returns an error if this machine cannot sign all that the plan needs.
func (p *Plan) CheckSigning() error {
	if p.noRoom != nil {
		return p.noRoom
	}
	var growing []string
	for _, s := range p.steps {
		if !s.needsKey || s.State != api.AccessPending {
			continue
		}
		if !p.state.signer.CanSign() {
			growing = append(growing, "\n  "+s.Subject+" for "+s.Resource)
		} else if err := p.state.signer.CheckTitle(s.Subject, s.Resource); err != nil {
			return err
		} else if err := p.state.signer.ProbeKey(); err != nil {
			return err
		}
	}
	if len(growing) == 0 {
		return nil
	}
	slices.Sort(growing)
	return fail.NotFound("run the command on the CA machine, or pass the key's directory with --ca DIR",
		"nothing was changed, because these owners are new, and the organisation's key is not here:%s",
		strings.Join(slices.Compact(growing), ""))
}

// ListRemovals returns what applying the plan takes away.
func (p *Plan) ListRemovals() api.AccessChanges {
	return p.describeSteps(func(s *step) bool { return s.removes && s.State == api.AccessPending })
}

// Describe returns all steps, and how far each has come.
func (p *Plan) Describe() api.AccessChanges { return p.describeSteps(func(*step) bool { return true }) }

// describeSteps returns the selected steps as a document, sorted by subject.
func (p *Plan) describeSteps(selects func(*step) bool) api.AccessChanges {
	d := api.AccessChanges{Kind: "AccessChanges", Items: make([]api.AccessChange, 0, len(p.steps))}
	for _, s := range p.steps {
		if selects(s) {
			d.Items = append(d.Items, s.AccessChange)
		}
	}
	slices.SortStableFunc(d.Items, func(a, b api.AccessChange) int { return cmp.Compare(a.Subject, b.Subject) })
	return d
}
