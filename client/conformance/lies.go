package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/conformance/internal/fields"
	"github.com/sealmq/sealmq/client/conformance/internal/liar"
	"github.com/sealmq/sealmq/client/conformance/internal/witness"
)

const (
	// seededRounds is the number of rounds for each seed, and maxCombined the most lies in one of their calls.
	seededRounds = 6
	maxCombined  = 3
	// A call that a lie has left waiting ends after stallAfter, plus stallFactor times as long as it took without one.
	stallFactor = 4
	stallAfter  = 500 * time.Millisecond
)

// sceneSetups has the setups of the scenes. The witness is checked with the last one, in which it judges all settings.
var sceneSetups = []setup{withCredentialsFile, withoutPins}

// lieOptions select the lies of a run.
type lieOptions struct {
	seed, seeds uint64
	all         bool // every single lie is told, not only those that the scenes focus on
	verbose     bool
}

// runLies tests each client against a lying node of its own. docs/internals/lying-node.md describes how.
func (r *runner) runLies(ctx context.Context, o lieOptions) error {
	table, err := fields.ReadTable(fields.Page)
	if err != nil {
		return err
	}
	output := new(lastOutput)
	c := newCluster(r.program, output)
	defer c.close()
	var trials []*trial
	names := slices.Clone(partnerNames)
	for i, client := range r.clients {
		t := &trial{lieOptions: o, world: &world{cluster: c, client: client, name: "c" + strconv.Itoa(i+1),
			patience: r.patience}}
		if t.selectScenes(r.selected.MatchString) {
			trials, names = append(trials, t), append(names, t.name)
		}
	}
	if len(trials) == 0 {
		return errors.New("no scene was selected")
	}
	if err := c.startForLies(ctx, names); err != nil {
		return err
	}
	var all sync.WaitGroup
	failures := make([]error, len(trials))
	for i, t := range trials {
		all.Go(func() {
			if err := t.run(ctx, table); err != nil {
				failures[i] = fmt.Errorf("FAIL %s: %w\n%s\n%s", t.client.Name, err, output, c.ReadLogs())
			}
			failures[i] = errors.Join(t.takeViolations(), failures[i])
		})
	}
	all.Wait()
	return errors.Join(failures...)
}

// trial is the test of one client.
type trial struct {
	*world
	lieOptions
	parts []*part

	told, failed, stalled int // calls with a lie
	rows                  map[*fields.Row]bool
}

// part is a scene in a trial.
type part struct {
	scene
	selected bool
	limit    time.Duration
	replies  []liar.Reply // of the rehearsal
	possible []liar.Lie
	queue    [][]liar.Lie // the lies of the next calls
	misses   int          // how often the first of them was not told
	told     map[liar.Lie]int
}

func (t *trial) selectScenes(matches func(string) bool) (some bool) {
	for _, s := range scenes {
		s.others = t.expand(s.others)
		p := &part{scene: s, selected: matches(t.client.Name + "/" + s.name), told: map[liar.Lie]int{}}
		if !slices.Contains(t.client.Lacks, s.needs) {
			t.parts, some = append(t.parts, p), some || p.selected
		}
	}
	return some
}

func (t *trial) run(ctx context.Context, table fields.Table) error {
	defer t.close()
	if err := t.open(ctx, table); err != nil {
		return fmt.Errorf("preparing: %w", err)
	}
	if err := t.listLies(); err != nil {
		return fmt.Errorf("without a lie: %w", err)
	}
	if err := t.checkWitness(); err != nil {
		return err
	}
	t.witness.CountChecks()
	t.rows = map[*fields.Row]bool{}
	for _, s := range sceneSetups {
		if err := t.tellFixedLies(s); err != nil {
			return err
		}
	}
	for seed := t.seed; seed < t.seed+t.seeds; seed++ {
		if err := t.tellCombinedLies(seed); err != nil {
			return err
		}
	}
	checks := t.witness.CountChecks()
	fmt.Printf("%s: %d calls with lies about %d of %d rows; %d failed, %d of them by waiting; checks: %s\n",
		t.client.Name, t.told, len(t.rows), len(table), t.failed, t.stalled,
		strings.TrimPrefix(fmt.Sprint(checks), "map"))
	return t.checkCoverage(checks)
}

// rehearse plays the scenes of a setup without a lie, which must succeed, and notes their replies.
func (t *trial) rehearse(s setup) error {
	if err := t.restart(s); err != nil {
		return err
	}
	for i, p := range t.parts {
		if p.setup != s && i > 0 { // The first scene connects.
			continue
		}
		began := time.Now()
		call, err := t.play(&p.scene, nil, t.patience, "the rehearsal")
		p.limit = stallAfter + stallFactor*time.Since(began)
		if p.refused && !hasCode(err, "key_changed") {
			return fmt.Errorf("%s: the client has not refused the key: %v", p.name, err)
		} else if !p.refused && err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		p.replies = call.Replies
	}
	return nil
}

// listLies lists the lies that can be told about the replies of each scene.
func (t *trial) listLies() error {
	for _, s := range sceneSetups {
		if err := t.retry(func() error { return t.rehearse(s) }); err != nil {
			return err
		}
	}
	for _, p := range t.parts {
		if p.selected {
			p.possible = t.node.ListLies(p.replies, strings.Fields(p.others))
		}
	}
	return nil
}

// checkWitness misleads the witness about three correct operations. It must report a violation for each.
func (t *trial) checkWitness() error {
	if err := t.takeViolations(); err != nil {
		return err
	}
	for property, act := range falseAlarms {
		if err := t.retry(func() error { return act(t.world) }); err != nil {
			return fmt.Errorf("checking the witness: %w", err)
		}
		if !strings.Contains(fmt.Sprint(t.takeViolations()), string(property)+":") {
			return fmt.Errorf("the witness does not notice a violation of %s", property)
		}
	}
	return nil
}

// tellFixedLies tells the lies that do not depend on a seed, in the scenes of a setup.
func (t *trial) tellFixedLies(s setup) error {
	for _, p := range t.parts {
		if p.setup != s {
			continue
		}
		for _, l := range p.possible {
			if t.all || p.focusesOn(l) {
				p.queue = append(p.queue, []liar.Lie{l})
			}
		}
		p.queue = append(p.queue, p.listPairs(p.possible)...)
	}
	return t.playRounds(s, "any seed")
}

// tellCombinedLies tells several lies in each call. In two rounds of three, the client has only its credentials file.
func (t *trial) tellCombinedLies(seed uint64) error {
	for round := range uint64(seededRounds) {
		for _, p := range t.parts {
			if len(p.possible) == 0 || p.rare && (seed+round)%4 != 0 {
				continue
			}
			lies := make([]liar.Lie, 1+draw(seed, round, p.name)%maxCombined)
			for n := range lies {
				lies[n] = slices.MinFunc(p.possible, func(a, b liar.Lie) int {
					return cmp.Compare(draw(seed, round, p.name, n, a), draw(seed, round, p.name, n, b))
				})
			}
			p.queue = append(p.queue, lies)
		}
		s := withCredentialsFile
		if round%3 == 1 {
			s = []setup{withoutPinsAndKeyrings, withoutPins, withAllFiles}[(seed+round/3)%3]
		}
		if err := t.playRounds(s, fmt.Sprintf("SEED=%d", seed)); err != nil {
			return err
		}
	}
	return nil
}

// draw returns a random number that depends only on its arguments. A seed thus picks the same lies even if the
// rehearsal has had a further reply, such as a pong.
func draw(arguments ...any) uint64 {
	sum := sha256.Sum256(fmt.Appendln(nil, arguments...))
	return binary.BigEndian.Uint64(sum[:])
}

// playRounds empties the queues. Each round restarts the client, and plays each scene that has lies left.
func (t *trial) playRounds(s setup, label string) error {
	for slices.ContainsFunc(t.parts, func(p *part) bool { return len(p.queue) > 0 }) {
		if err := t.restart(s); err != nil {
			return err
		}
		if connect := t.parts[0]; len(connect.queue) == 0 {
			if err := t.retry(t.connect); err != nil {
				return err
			}
		}
		for i, p := range t.parts {
			if len(p.queue) == 0 {
				continue
			}
			err := t.playNext(p, label)
			if t.broken != nil {
				return t.broken
			} else if err != nil && i == 0 {
				break // There is no client.
			}
		}
	}
	return nil
}

// playNext plays a scene with its next lies. They stay in the queue, and get more time, if the call has failed before
// it reached them.
func (t *trial) playNext(p *part, label string) error {
	lies, limit := p.queue[0], p.limit<<(2*p.misses)
	began := time.Now()
	call, err := t.play(&p.scene, lies, limit, label)
	took := time.Since(began)
	if t.verbose {
		fmt.Printf("%s/%s: %v: told %d in %v: %v\n", t.client.Name, p.name, lies, len(call.Told),
			took.Round(time.Millisecond), err)
	}
	stalled := err != nil && took >= limit
	if len(call.Told) == 0 && (stalled && limit < t.patience || err != nil && p.misses == 0) {
		p.misses++
		return err
	}
	p.queue, p.misses = p.queue[1:], 0
	if len(call.Told) == 0 {
		return err
	}
	maps.Copy(p.told, call.Told)
	for l := range call.Told {
		if l.Row != nil {
			t.rows[l.Row] = true
		}
	}
	t.told++
	if err != nil {
		t.failed++
	}
	if stalled {
		t.stalled++
	}
	return err
}

// checkCoverage returns an error if the trial could have passed without testing anything.
func (t *trial) checkCoverage(checks map[witness.Property]int) (err error) {
	for _, p := range t.parts {
		if p.selected && p.focus != "" && !slices.ContainsFunc(slices.Collect(maps.Keys(p.told)), p.focusesOn) {
			err = errors.Join(err, fmt.Errorf("%s: no lie about %s was told", p.name, p.focus))
		}
	}
	if slices.ContainsFunc(t.parts, func(p *part) bool { return !p.selected }) {
		return err
	}
	for _, property := range []witness.Property{witness.Secrecy, witness.Authenticity, witness.Settings,
		witness.Copies} {
		if checks[property] == 0 && (property != witness.Copies || !slices.Contains(t.client.Lacks, "topics")) {
			err = errors.Join(err, fmt.Errorf("the property %s was never checked", property))
		}
	}
	if t.client.Name == "Go" && t.earlyCopies == 0 { // Other clients may always list first.
		err = errors.Join(err, errors.New("no copy has left before its listing"))
	}
	if t.failed == 0 || t.failed == t.told {
		err = errors.Join(err, errors.New("some lies must make a call fail, and others must not"))
	}
	return err
}
