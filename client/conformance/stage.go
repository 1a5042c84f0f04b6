package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
)

// stage has the actors of one pairing, and plays cases with them.
type stage struct {
	actors  map[string]actor
	context string // the path of the context file
	// files has, for the roles that use credentials files, the function that finds the file of an identity.
	files    map[string]func(name string) string
	port     int
	patience time.Duration
	played   int
	// moved has the roles whose client a case has connected in its own way.
	moved map[string]bool
}

// play runs the steps of a case. After an error, the stage cannot be used again.
func (s *stage) play(ctx context.Context, c *testCase) error {
	for role := range s.moved {
		if err := s.step(ctx, variables{}, role, "connect", step{With: map[string]any{"as": role}}); err != nil {
			return fmt.Errorf("connecting the %s: %w", role, err)
		}
	}
	clear(s.moved)
	s.played++
	vars := variables{"box": "box" + strconv.Itoa(s.played), "port": strconv.Itoa(s.port)}
	for i, next := range c.Steps {
		role, op := next.action()
		if err := s.step(ctx, vars, role, op, next); err != nil {
			return fmt.Errorf("step %d (%s %s): %w", i+1, role, op, err)
		}
	}
	return nil
}

func (s *stage) step(ctx context.Context, vars variables, role, op string, next step) error {
	ctx, stop := context.WithTimeout(ctx, s.patience)
	defer stop()
	with, _ := vars.expand(next.With).(map[string]any)
	if op == "connect" {
		with["context"], s.moved[role] = s.context, true
		if fileOf := s.files[role]; fileOf != nil {
			with["context"] = fileOf(fmt.Sprint(with["as"]))
		}
	}
	if with["without_files"] == true {
		given, err := credentialsOf(s.context, fmt.Sprint(with["as"]))
		if err != nil {
			return err
		}
		with = map[string]any{"credentials": given}
	}
	for {
		if op != "answer" {
			if err := s.actors[role].ask(vars.expand(op).(string), with); err != nil || next.Later {
				return err
			}
		}
		a, err := s.actors[role].answer(ctx)
		if err != nil {
			return err
		}
		bound := maps.Clone(vars)
		if err = bound.judge(a, next); err == nil || !next.Until {
			maps.Copy(vars, bound)
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// credentialsOf reads the files of an identity, so that a driver need not know where they are.
func credentialsOf(context, name string) (*protocol.Credentials, error) {
	file, err := client.LoadContext(context)
	if err != nil {
		return nil, err
	}
	read := func(path ...string) string {
		b, missing := os.ReadFile(filepath.Join(path...))
		err = errors.Join(err, missing)
		return string(b)
	}
	dir := file.IdentityDir(name)
	given := &protocol.Credentials{Cluster: file.Cluster, Nodes: file.Nodes, CA: read(file.CAFile()),
		Identity: []byte(read(dir, "identity.key")), Certificate: read(dir, "client.crt"), Key: read(dir, "client.key")}
	return given, err
}

// judge returns an error unless an answer is what a step expects.
func (v variables) judge(a answer, s step) error {
	switch {
	case s.Fails != nil:
		return v.match("the error", a.Error, v.expand(s.Fails))
	case a.Error != nil:
		return fmt.Errorf("it has failed: %v", a.Error)
	case s.Want != nil:
		return v.match("the result", a.Result, v.expand(s.Want))
	}
	return nil
}

// lastOutput keeps the end of what several processes write.
type lastOutput struct {
	mu   sync.Mutex
	text []byte
}

func (o *lastOutput) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, b...)
	o.text = o.text[max(len(o.text)-2000, 0):]
	return len(b), nil
}

func (o *lastOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}
