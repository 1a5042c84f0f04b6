package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
)

// pairingsAtOnce is how many clusters run at a time. Cases mostly wait.
const pairingsAtOnce = 5

// subject is a client under test.
type subject struct {
	protocol.Hello
	command []string
	shown   sync.Map // the ids of the features that a case has passed with
}

// pairing has the client in each role.
type pairing map[string]*subject

func (p pairing) String() string { return p[sender].Name + " to " + p[receiver].Name }

// fits reports whether a case is for this pairing. A case with one client runs once for each client.
func (p pairing) fits(c *testCase) bool {
	for role, client := range p {
		if slices.ContainsFunc(c.Needs[role], func(id string) bool { return slices.Contains(client.Lacks, id) }) {
			return false
		}
	}
	return c.uses(sender) && c.uses(receiver) || p[sender] == p[receiver]
}

type runner struct {
	suite    *suite
	program  string
	selected *regexp.Regexp
	patience time.Duration
	clients  []*subject
	// open prepares a stage, and returns what ends it. It is openStage unless a test has set it.
	open func(context.Context, pairing, *testCase, *lastOutput) (*stage, func(), error)

	mu             sync.Mutex
	passed, failed int
}

// addClients asks the drivers that the commands start which clients they operate.
func (r *runner) addClients(ctx context.Context, commands [][]string) error {
	for _, command := range commands {
		client := &subject{command: command}
		if err := r.greet(ctx, client); err != nil {
			return fmt.Errorf("the driver %q: %w", strings.Join(command, " "), err)
		}
		r.clients = append(r.clients, client)
	}
	return nil
}

// run plays the selected cases in every pairing of the clients.
func (r *runner) run(ctx context.Context) error {
	r.open = r.openStage
	return r.playAll(ctx)
}

func (r *runner) greet(ctx context.Context, client *subject) error {
	ctx, stop := context.WithTimeout(ctx, r.patience)
	defer stop()
	d, err := startDriver(client.command, os.Stderr)
	if err != nil {
		return err
	}
	defer d.stop()
	if err := d.ask("hello", nil); err != nil {
		return err
	}
	a, err := d.answer(ctx)
	if err != nil {
		return err
	}
	if b, _ := json.Marshal(a.Result); json.Unmarshal(b, &client.Hello) != nil || client.Name == "" {
		return errors.New(`the answer to hello must be like {"result": {"name": "Python", "lacks": ["labels"]}}`)
	}
	return r.suite.checkFeatures(client.Lacks)
}

func (r *runner) playAll(ctx context.Context) error {
	var all sync.WaitGroup
	turns := make(chan struct{}, pairingsAtOnce)
	for _, from := range r.clients {
		for _, to := range r.clients {
			turns <- struct{}{}
			all.Go(func() {
				for _, untitled := range []bool{false, true} {
					r.playPairing(ctx, pairing{sender: from, receiver: to}, untitled)
				}
				<-turns
			})
		}
	}
	all.Wait()
	fmt.Printf("%d passed, %d failed\n", r.passed, r.failed)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case r.failed > 0:
		return errors.New("if a client does not have a feature, its driver must name that in its answer to hello")
	case r.passed == 0:
		return errors.New("no case was selected")
	}
	return nil
}

// playPairing plays the cases that need one kind of cluster.
func (r *runner) playPairing(ctx context.Context, p pairing, untitled bool) {
	var s *stage
	var output *lastOutput
	end := func() {}
	defer func() { end() }()
	for i := range r.suite.Cases {
		c := &r.suite.Cases[i]
		if c.Untitled != untitled || !r.selected.MatchString(c.Name) || !p.fits(c) || ctx.Err() != nil {
			continue
		}
		var err error
		if s == nil || c.OwnCluster {
			end()
			output = new(lastOutput)
			s, end, err = r.open(ctx, p, c, output)
		}
		if err == nil {
			err = s.play(ctx, c)
		}
		if err != nil && s != nil {
			if nodes, ok := s.actors[operator].(*cluster); ok {
				err = fmt.Errorf("%w\n%s", err, nodes.ReadLogs())
			}
		}
		if r.note(p, c, err, output); err != nil || c.OwnCluster {
			s = nil
		}
	}
}

func (r *runner) note(p pairing, c *testCase, err error, output *lastOutput) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.failed++
		fmt.Printf("FAIL %s: %s\n  %v\n  the last output of the drivers:\n%s\n", p, c.Name, err, output)
		return
	}
	r.passed++
	for role, client := range p {
		for _, id := range c.Needs[role] {
			client.shown.Store(id, true)
		}
	}
}

// openStage starts a cluster and the drivers of a pairing. end is never nil.
func (r *runner) openStage(ctx context.Context, p pairing, first *testCase, output *lastOutput,
) (_ *stage, end func(), _ error) {
	ctx, stop := context.WithTimeout(ctx, r.patience)
	defer stop()
	c := newCluster(r.program, output)
	var drivers []*driver
	end = func() {
		for _, d := range drivers {
			d.stop()
		}
		c.close()
	}
	if err := c.startForCases(ctx, first.Untitled); err != nil {
		return nil, end, err
	}
	s := &stage{actors: map[string]actor{operator: c}, context: c.ContextFile(), port: c.port, patience: r.patience,
		moved: map[string]bool{}, files: map[string]func(string) string{}}
	for role, client := range p {
		d, err := startDriver(client.command, output)
		if err != nil {
			return nil, end, err
		}
		drivers, s.actors[role], s.moved[role] = append(drivers, d), d, true
		if !first.Untitled && !slices.Contains(client.Lacks, credentialsFiles) {
			s.files[role] = c.credentialsFile
		}
	}
	return s, end, nil
}
