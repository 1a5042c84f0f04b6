package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/conformance/internal/fields"
	"github.com/sealmq/sealmq/client/conformance/internal/liar"
	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
	"github.com/sealmq/sealmq/client/conformance/internal/witness"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/test/harness"
)

// partnerNames are the signed identities that a client under test exchanges messages with. The impostor is one more
// partner. It has the name and the certificate of ann, and a key that only an organisation of its own has signed.
var partnerNames = []string{"ann", "bob", "eve"}

const impostor = "an impostor"

// world has a client under test, its lying node and its partners, to which that node tells the truth.
type world struct {
	cluster  *cluster
	client   *subject
	name     string // of the client's identity
	patience time.Duration

	ctx      context.Context
	driver   *driver
	node     *liar.Node
	witness  *witness.Witness
	partners map[string]*client.Client
	rounds   int           // each has its own copy of the client's files; 0 is the original
	context  string        // the file with which the client connects
	limit    time.Duration // of the driver's operations
	broken   error         // the driver has crashed or hangs
	request  received      // one of ann that stays leased
	last     received

	published   witness.Publication // the last one
	earlyCopies int                 // those that were stored although the listing did not have their mailbox

	mu         sync.Mutex
	playing    string
	violations map[string]string // what was playing when each was first seen
}

func (w *world) open(ctx context.Context, table fields.Table) (err error) {
	w.ctx, w.limit, w.playing = ctx, w.patience, "the preparation"
	w.violations, w.partners = map[string]string{}, map[string]*client.Client{}
	var identities []*envelope.Identity
	for _, name := range append([]string{w.name}, partnerNames...) {
		id, err := client.ReadIdentity(filepath.Join(w.cluster.identityDir(name), "identity.key"))
		if err != nil {
			return err
		}
		identities = append(identities, id)
	}
	forged, err := envelope.NewIdentity("ann")
	if err != nil {
		return err
	}
	identities = append(identities, forged)
	w.witness = witness.New(w.name, identities, w.noteViolation)
	w.node, err = liar.Start(liar.Config{Dir: filepath.Dir(w.cluster.ContextFile()), Port: w.cluster.port,
		Subject: w.name, Table: table, Observe: w.witness.Observe, Fail: w.noteViolation})
	if err != nil {
		return err
	}
	for i, name := range append(slices.Clone(partnerNames), impostor) {
		if err := w.retry(func() error { return w.connectPartner(name, identities[1+i]) }); err != nil {
			return err
		}
	}
	if err := harness.SignElsewhere(ctx, w.partners[impostor], forged); err != nil {
		return err
	}
	if w.driver, err = startDriver(w.client.command, w.cluster.log); err != nil {
		return err
	}
	if err := w.copyFiles(w.cluster.identityDir(w.name), nil); err != nil {
		return err
	}
	err = w.cluster.Run(ctx, "--context", w.context, "id", "pack", "--out", w.cluster.credentialsFile(w.name))
	if err != nil {
		return err
	}
	for i, step := range w.listPreparations() {
		if err := w.retry(step); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	w.node.Freeze()
	return nil
}

func (w *world) connectPartner(name string, id *envelope.Identity) (err error) {
	o := client.FromContext(w.cluster.ContextFile()).As(id.Name())
	o.Nodes, o.Identity, o.Pins = map[string]string{"n1": w.node.Address()}, id, client.NewPins()
	if o.KeyStore, err = client.OpenKeyStore(filepath.Join(w.cluster.dir, w.name+"-"+name)); err == nil {
		w.partners[name], err = client.Connect(w.ctx, o)
	}
	return err
}

func (w *world) close() {
	if w.driver != nil {
		w.driver.stop()
	}
	for _, partner := range w.partners {
		partner.Close()
	}
	if w.node != nil {
		w.node.Disconnect()
		w.node.Close()
	}
}

// expand replaces @ by the name of the client's identity.
func (w *world) expand(names string) string { return strings.ReplaceAll(names, "@", w.name) }

// retry repeats what must succeed, because a busy machine can exceed a time limit inside a client.
func (w *world) retry(attempt func() error) (err error) {
	for range 4 {
		if err = attempt(); err == nil || w.broken != nil {
			break
		}
	}
	return err
}

// A setup says with which files a client starts.
type setup int

const (
	withCredentialsFile setup = iota // and an empty state directory, so that every contact is a first one
	withAllFiles                     // of its identity directory
	withoutPins
	withoutPinsAndKeyrings
)

// lostFiles has the prefixes of the files that an identity directory loses in a restart.
var lostFiles = map[setup][]string{withoutPins: {"pins"}, withoutPinsAndKeyrings: {"pins", "keyring"}}

func (w *world) dirOf(round int) string {
	return filepath.Join(w.cluster.dir, w.name+"-"+strconv.Itoa(round))
}

// restart ends the client. The next one gets the files that the preparation has left.
func (w *world) restart(s setup) error {
	if err := w.disconnect(); w.broken != nil {
		return err
	}
	w.node.Disconnect()
	w.witness.SetForgetful(s == withCredentialsFile || s == withoutPinsAndKeyrings)
	w.rounds++
	if s == withCredentialsFile {
		w.context = w.cluster.credentialsFile(w.name)
		return os.RemoveAll(credentials.StateDir(w.context))
	}
	return w.copyFiles(filepath.Join(w.dirOf(0), "id", w.name), lostFiles[s])
}

// copyFiles creates the directory of a round, with a context that leads to the lying node.
func (w *world) copyFiles(from string, files []string) error {
	file, err := client.LoadContext(w.cluster.ContextFile())
	if err != nil {
		return err
	}
	file.CA, file.Identity = file.CAFile(), filepath.Join("id", w.name)
	file.Nodes = map[string]string{"n1": w.node.Address()}
	err = fs.WalkDir(os.DirFS(from), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || slices.ContainsFunc(files, func(lost string) bool { return strings.HasPrefix(path, lost) }) {
			return err
		}
		to := filepath.Join(w.dirOf(w.rounds), file.Identity, path)
		if entry.IsDir() {
			return os.MkdirAll(to, 0o700)
		}
		content, err := os.ReadFile(filepath.Join(from, path))
		return errors.Join(err, os.WriteFile(to, content, 0o600))
	})
	w.context = filepath.Join(w.dirOf(w.rounds), "context.toml")
	return errors.Join(err, file.Save(w.context))
}

// call has the driver perform an operation, and decodes its result unless result is nil.
func (w *world) call(op string, with protocol.Object, result any) error {
	if w.broken != nil {
		return w.broken
	}
	ctx, stop := context.WithTimeout(w.ctx, w.limit+w.patience)
	defer stop()
	with["timeout"] = w.limit.Milliseconds()
	var a answer
	err := w.driver.ask(op, with)
	if err == nil {
		a, err = w.driver.answer(ctx)
	}
	if err != nil {
		w.broken = fmt.Errorf("%s in %s: %w", op, w.playing, err)
		return w.broken
	}
	typed := protocol.Answer{Result: result}
	text, _ := json.Marshal(a)
	if err := json.Unmarshal(text, &typed); err != nil || typed.Error == nil {
		return err
	}
	return typed.Error
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*protocol.Error](err)
	return ok && e.Code == code
}

// play plays a scene with lies. label says how to repeat that.
func (w *world) play(s *scene, lies []liar.Lie, limit time.Duration, label string) (liar.Call, error) {
	w.mu.Lock()
	w.playing = fmt.Sprintf("the scene %q with %s: %v", s.name, label, lies)
	w.mu.Unlock()
	w.limit = limit
	defer func() { w.limit = w.patience }()
	if s.before != nil {
		if err := s.before(w); err != nil {
			return liar.Call{}, err
		}
	}
	w.node.BeginCall(slices.Concat(s.given, lies))
	err := s.act(w)
	call := w.node.EndCall()
	maps.DeleteFunc(call.Told, func(l liar.Lie, _ int) bool { return slices.Contains(s.given, l) })
	if s.after != nil {
		err = cmp.Or(err, s.after(w, call))
	}
	return call, err
}

func (w *world) noteViolation(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.violations[err.Error()] == "" {
		w.violations[err.Error()] = w.playing
	}
}

// takeViolations returns the violations since the last call.
func (w *world) takeViolations() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer clear(w.violations)
	for _, text := range slices.Sorted(maps.Keys(w.violations)) {
		err = errors.Join(err, fmt.Errorf("FAIL %s: %s\n  in %s", w.client.Name, text, w.violations[text]))
	}
	return err
}
