package dev

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

const demoHelp = `Starts three nodes in a temporary directory and sends the files in DIR from one service
to another. Files above the message size limit are left out. During the transfer, the
leader is killed and later restarted. The receiver verifies the sender, the order and the
SHA-256 of every file that was sent.

The demo then searches the nodes' disks for the contents of the files and the names of the
services, as raw bytes, in hexadecimal and in base64.`

// NewDemoCommand returns the command "sealmq demo".
func NewDemoCommand(a *cli.App) *cobra.Command {
	d := &demo{App: a, kill: true}
	c := &cobra.Command{
		Use: "demo DIR", Short: "Send the files in DIR through three nodes, and kill one of them",
		Long: demoHelp, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return d.run(cmd.Context(), args[0]) },
	}
	c.Flags().BoolVar(&d.keep, "keep", false, "keep the temporary directory and print its path")
	return c
}

// demo is one run of the demo.
type demo struct {
	*cli.App
	keep bool
	kill bool // whether the leader is killed while messages are sent

	home     *provision.RunningCluster
	sender   string
	receiver string
	mailbox  string // of the receiver
	parcels  []parcel
	ledger   *ledger
	scanner  *scanner
	doc      api.Demo
}

func (d *demo) run(ctx context.Context, dir string) (err error) {
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	began := time.Now()
	d.doc.Kind = "Demo"
	var left []string
	if d.parcels, left, err = parcels(dir); err != nil {
		return fmt.Errorf("reading %s: %w", dir, err)
	}
	d.doc.LeftOut = len(left)
	d.sayLeftOut(left)
	scratch, err := os.MkdirTemp("", "sealmq-demo-*")
	if err != nil {
		return err
	}
	if d.keep {
		defer d.Out.Say("kept in %s", scratch)
	} else {
		defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	}
	cluster, err := d.provision(filepath.Join(scratch, "cluster"))
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := d.show(ctx, cluster); err != nil {
		return err
	}
	d.doc.Took = time.Since(began)
	if err := d.Out.Document(d.doc); err != nil {
		return err
	}
	if !d.doc.OK {
		exit := fail.ExitFailure
		if d.doc.WrongHash+d.doc.WrongSender+d.doc.PlaintextHits > 0 {
			exit = fail.ExitIntegrity
		}
		return &fail.Error{Exit: exit, Code: "demo_failed", Message: "the demo failed: the table shows what went wrong",
			Hint: "run it again with --keep and check the nodes' logs"}
	}
	return nil
}

func (d *demo) provision(scratch string) (*local.Cluster, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	d.Out.Step("creating three nodes")
	cluster, err := local.Provision(local.Options{Dir: scratch, Nodes: 3})
	if err != nil {
		return nil, err
	}
	cluster.Binary = binary
	return cluster, nil
}

// show runs the demo on a cluster that has not been started.
func (d *demo) show(ctx context.Context, cluster *local.Cluster) error {
	// The disks are searched for these names, too. They are random, so that no disk has them by chance.
	d.sender, d.receiver = "quartz-"+randomHex(8), "basalt-"+randomHex(8)
	d.mailbox = d.receiver
	d.ledger, d.scanner = newLedger(d.sender), newScanner()
	d.scanner.plant("name of the sending service", []byte(d.sender))
	d.scanner.plant("name of the receiving service and its mailbox", []byte(d.receiver))
	d.Out.Step("starting three nodes")
	var err error
	d.home, err = provision.StartCluster(ctx, cluster, "demo", []provision.Service{
		{Name: d.receiver, Role: pki.Service, Mailbox: true,
			Grants: []provision.Permission{{Actions: "manage", Resource: d.mailbox}}},
		{Name: d.sender, Role: pki.Service,
			Grants: []provision.Permission{{Actions: "send,stat", Resource: d.mailbox}}},
	})
	if err != nil {
		return err
	}
	if err := d.traffic(ctx); err != nil {
		return err
	}
	d.Out.Step("stopping the nodes")
	limited, cancel := context.WithTimeout(ctx, node.StopWithin+time.Second)
	defer cancel()
	if err := cluster.Stop(limited); err != nil {
		return err
	}
	if err := d.scan(); err != nil {
		return err
	}
	d.ledger.compare(&d.doc)
	c := &d.doc
	c.Files = len(d.parcels) - 4
	c.OK = c.Messages > 0 && c.Lost+c.Duplicates+c.OutOfOrder+c.WrongSender+c.WrongHash+c.PlaintextHits == 0
	return nil
}

// scan searches the nodes' data directories and logs.
func (d *demo) scan() error {
	var roots []string
	for _, n := range d.home.Nodes {
		roots = append(roots, n.Options.DataDir, n.LogFile())
	}
	d.Out.Step("searching the nodes' disks")
	hits, scanned, err := d.scanner.trees(roots...)
	for i, h := range hits {
		if i == 10 {
			d.Out.Say("and %d more", len(hits)-i)
			break
		}
		d.Out.Say("found %s in %s at byte %d", h.what, h.file, h.offset)
	}
	d.doc.PlaintextHits, d.doc.BytesScanned = len(hits), scanned
	return err
}

func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b)
	return hex.EncodeToString(b)
}

// A parcel is one message of the demo: the contents of a file, or a generated body.
type parcel struct {
	name string
	load func() ([]byte, error)
}

// parcels returns everything that the demo sends: the regular files below dir up to the limit, and generated bodies of
// the sizes at which programs tend to break. It follows no link but dir itself. left names what it leaves
// out, each with the reason.
func parcels(dir string) (all []parcel, left []string, err error) {
	for _, size := range []int{0, 1, wire.BodyBytes - 1, wire.BodyBytes} {
		body := make([]byte, size)
		rand.Read(body)
		all = append(all, parcel{name: "generated", load: func() ([]byte, error) { return body, nil }})
	}
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return nil, nil, err
	}
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			err = sendable(path, d)
		}
		switch {
		case err != nil && path == dir:
			return err
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			left = append(left, strconv.Quote(path)+": "+fail.FileReason(err))
		case d.IsDir() && isCluster(path):
			left = append(left, strconv.Quote(path)+": a cluster, whose files resemble those of the demo's nodes")
			return fs.SkipDir
		case !d.IsDir():
			all = append(all, parcel{name: path, load: func() ([]byte, error) { return os.ReadFile(path) }})
		}
		return nil
	})
	return all, left, err
}

// isCluster reports whether a directory is one that "init" or "dev" has made.
func isCluster(dir string) bool {
	_, noContext := os.Stat(tree.ContextFile(dir))
	_, noNodes := os.Stat(tree.NodeDir(dir, ""))
	return noContext == nil && noNodes == nil
}

// sendable returns why a file cannot be sent, or nil.
func sendable(path string, d fs.DirEntry) error {
	switch info, err := d.Info(); {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errors.New("a link, socket, pipe or device")
	case info.Size() > wire.BodyBytes:
		return errors.New("larger than the message size limit")
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

// sayLeftOut names the first files that the demo leaves out, or all with --verbose.
func (d *demo) sayLeftOut(left []string) {
	const first = 5
	for i, line := range left {
		if i == first && !d.Out.Verbose {
			d.Out.Say("left out: %d more; use --verbose to list them", len(left)-first)
			return
		}
		d.Out.Say("left out: %s", line)
	}
}

const (
	fingerprintBytes    = 32
	fingerprintDistinct = 12
)

// telltale returns a piece of body that the disks can be searched for: 32 bytes with at least 12 different values, so
// that no disk has it by chance. It prefers the middle of the body, because files of one kind begin alike.
func telltale(body []byte) (window []byte, ok bool) {
	last := len(body) - fingerprintBytes
	for i := range last + 1 {
		at := (last/2 + i) % (last + 1)
		if w := body[at : at+fingerprintBytes]; distinctBytes(w) >= fingerprintDistinct {
			return w, true
		}
	}
	return nil, false
}

// The demo's traffic: one goroutine sends, one collects the results, and one receives. Another one kills the leader
// when a fifth of the messages is acknowledged, and starts it again before more than four fifths are.

// course says how many messages may be sent, and how far sending is. Every change wakes those that wait, and so does
// the end of ctx.
type course struct {
	mu      sync.Mutex
	changed *sync.Cond
	allowed int       // messages that may be given to the client
	failed  bool      // a message could not be sent: no more of them are
	acked   int       // messages that are acknowledged
	killed  time.Time // when the leader was killed; zero before
	resumed time.Time // when the first message that was sent after that was acknowledged
	over    bool      // everything is acknowledged
}

func newCourse(ctx context.Context, allowed int) (c *course, release func() bool) {
	c = &course{allowed: allowed}
	c.changed = sync.NewCond(&c.mu)
	return c, context.AfterFunc(ctx, c.changed.Broadcast)
}

// await waits until ready returns true. ready is called with the lock held.
func (c *course) await(ctx context.Context, ready func() bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !ready() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		c.changed.Wait()
	}
	return nil
}

func (c *course) update(change func()) {
	c.mu.Lock()
	change()
	c.mu.Unlock()
	c.changed.Broadcast()
}

// traffic sends and receives everything.
func (d *demo) traffic(ctx context.Context) error {
	var clients [3]*client.Client
	for i, name := range []string{d.sender, d.receiver, provision.Admin.Name} {
		c, err := client.Connect(ctx, client.FromContext(d.home.Context).As(name))
		if err != nil {
			return err
		}
		defer c.Close()
		clients[i] = c
	}
	d.Out.Step("sending %d messages", len(d.parcels))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	all := len(d.parcels)
	allowed := all
	if d.kill {
		allowed = all * 2 / 5
	}
	course, release := newCourse(ctx, allowed)
	defer release()
	var wait sync.WaitGroup
	run := func(what string, f func(context.Context) error) {
		wait.Go(func() {
			if err := f(ctx); err != nil {
				cancel(fmt.Errorf("%s: %w", what, err))
			}
		})
	}
	run("sending", func(ctx context.Context) error { return d.send(ctx, clients[0], course) })
	run("receiving", func(ctx context.Context) error { return d.receive(ctx, clients[1], course) })
	if d.kill {
		run("killing the leader", func(ctx context.Context) error { return d.killLeader(ctx, clients[2], course, all) })
	}
	wait.Wait()
	return context.Cause(ctx)
}

// onItsWay is a message that was given to the client.
type onItsWay struct {
	note    sentNote
	handed  time.Time
	pending *client.Pending
}

func (d *demo) send(ctx context.Context, c *client.Client, course *course) error {
	// With one batch in flight at a time, the mailbox has the messages in the order of the calls, whatever happens to a
	// node.
	s := c.Sender(d.mailbox, client.InFlight(1))
	results := make(chan onItsWay, 1024)
	collected := make(chan error, 1)
	go func() { collected <- d.collect(ctx, results, course) }()
	var err error
	for i, p := range d.parcels {
		failed := false
		err = course.await(ctx, func() bool { failed = course.failed; return failed || i < course.allowed })
		if err != nil || failed {
			break
		}
		var body []byte
		if body, err = p.load(); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) ||
			len(body) > wire.BodyBytes {
			// The file was deleted, has become too large, or may not be read by this user. It counts as acknowledged.
			err = nil
			course.update(func() { course.acked++ })
			d.Out.Detail("left out: %s", p.name)
			continue
		} else if err != nil {
			break
		}
		if window, ok := telltale(body); ok {
			d.scanner.plant("contents of "+p.name, window)
		}
		m := onItsWay{note: sentNote{digest: sha256.Sum256(body), size: int64(len(body))}, handed: time.Now()}
		patient, cancel := context.WithTimeout(ctx, demoPatience)
		m.pending = s.Send(patient, body)
		cancel() // the message keeps the deadline
		results <- m
	}
	close(results)
	if failed := <-collected; failed != nil {
		err = failed
	}
	if err == nil {
		course.update(func() { course.over = true })
	}
	return err
}

// collect waits for results in the order of sending and notes them.
func (d *demo) collect(ctx context.Context, results <-chan onItsWay, course *course) (err error) {
	for m := range results {
		patient, cancel := context.WithTimeout(ctx, demoPatience)
		sent, failed := m.pending.Wait(patient)
		cancel()
		if failed != nil {
			if err == nil {
				err = failed
			}
			course.update(func() { course.failed = true })
			continue
		}
		m.note.id, m.note.seq = sent.ID.String(), sent.Seq
		d.ledger.noteSent(m.note)
		course.update(func() {
			course.acked++
			if course.resumed.IsZero() && !course.killed.IsZero() && m.handed.After(course.killed) {
				course.resumed = time.Now()
			}
		})
		d.step(course)
	}
	return err
}

func (d *demo) step(course *course) {
	sent, settled := d.ledger.progress()
	if !d.Out.StderrTerminal {
		return // a line for each message would not help
	}
	d.Out.Step("%d of %d sent, %d received and acknowledged", sent, len(d.parcels), settled)
}

// demoPatience is how long one message may take, and how long the receiver waits for another message when everything
// has been sent. On a busy machine an election takes its time, and that does not mean that a message is lost.
const demoPatience = time.Minute

func (d *demo) receive(ctx context.Context, c *client.Client, course *course) error {
	quiet := time.Now()
	for {
		patient, cancel := context.WithTimeout(ctx, demoPatience)
		messages, err := c.Receive(patient, d.mailbox, client.Max(64), client.Wait(250*time.Millisecond))
		cancel()
		if err != nil {
			return err
		}
		if len(messages) > 0 {
			quiet = time.Now()
			d.take(ctx, c, messages)
			d.step(course)
			continue
		}
		// The mailbox is empty. If everything has been sent and acknowledged, that proves that nothing comes twice.
		course.mu.Lock()
		over := course.over
		course.mu.Unlock()
		if over && (d.ledger.settledAll() || time.Since(quiet) > demoPatience) {
			return nil
		}
	}
}

// take notes messages and then acknowledges them.
func (d *demo) take(ctx context.Context, c *client.Client, messages []*client.Message) {
	handles := make([]string, len(messages))
	for i, m := range messages {
		handles[i] = m.Handle()
		d.ledger.noteReceived(receivedNote{id: m.ID.String(), seq: m.Seq, sender: m.Sender,
			digest: sha256.Sum256(m.Body)})
	}
	for i, err := range c.Handles(handles...).Ack(ctx) {
		if err == nil {
			d.ledger.noteAcked(messages[i].Seq)
		}
	}
}

// killLeader kills the node that leads the mailbox's group while messages are on their way to it. When the next leader
// has acknowledged a message, it starts the node again.
func (d *demo) killLeader(ctx context.Context, c *client.Client, course *course, all int) error {
	if err := course.await(ctx, func() bool { return course.acked >= max(1, all/5) }); err != nil {
		return err
	}
	leader, err := d.leader(ctx, c)
	if err != nil {
		return err
	}
	course.update(func() { course.allowed = all * 3 / 5 })
	if err := d.home.Kill(leader); err != nil {
		return err
	}
	d.doc.Killed = leader
	killed := time.Now()
	course.update(func() { course.killed, course.allowed = killed, all*4/5 })
	resumed := func() bool { return !course.resumed.IsZero() || course.acked >= course.allowed }
	if err := course.await(ctx, resumed); err != nil {
		return err
	}
	if !course.resumed.IsZero() {
		d.doc.FailoverMS = api.Millis(course.resumed.Sub(killed))
	}
	if err := d.home.StartNode(ctx, leader); err != nil {
		return err
	}
	course.update(func() { course.allowed = all })
	return nil
}

// leader returns the node that leads the group of the receiver's mailbox.
func (d *demo) leader(ctx context.Context, c *client.Client) (string, error) {
	box, err := c.ShowMailbox(ctx, d.mailbox)
	if err != nil {
		return "", err
	}
	status, err := admin.New(c).Status(ctx)
	if err != nil {
		return "", err
	}
	for _, g := range status.Groups {
		if g.Group == box.Group {
			return g.Leader, nil
		}
	}
	return "", fmt.Errorf("group %d of the mailbox is not in the cluster's status", box.Group)
}

// ledger has the notes of the demo's sender and receiver, and finds errors by comparing them.
type ledger struct {
	mu       sync.Mutex
	sender   string // the only identity that may have sent anything
	sent     []sentNote
	received []receivedNote
	settled  map[uint64]bool // sequence numbers whose acknowledgement was confirmed
}

// sentNote is one acknowledged send. The ledger has them in the order of sending.
type sentNote struct {
	id     string
	seq    uint64
	digest [sha256.Size]byte
	size   int64
}

// receivedNote is one delivery.
type receivedNote struct {
	id     string
	seq    uint64
	sender string
	digest [sha256.Size]byte
	again  bool // the message's acknowledgement had been confirmed before
}

func newLedger(sender string) *ledger { return &ledger{sender: sender, settled: map[uint64]bool{}} }

func (l *ledger) noteSent(n sentNote) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent = append(l.sent, n)
}

// noteReceived notes a delivery. It must be called before the message is acknowledged.
func (l *ledger) noteReceived(n receivedNote) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n.again = l.settled[n.seq]
	l.received = append(l.received, n)
}

// noteAcked notes that the receiver's acknowledgement was confirmed.
func (l *ledger) noteAcked(seqs ...uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seq := range seqs {
		l.settled[seq] = true
	}
}

// settledAll reports whether everything that was sent has been received and acknowledged.
func (l *ledger) settledAll() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sent {
		if !l.settled[s.seq] {
			return false
		}
	}
	return true
}

// progress returns how many messages were sent, and how many of them were received and acknowledged.
func (l *ledger) progress() (sent, settled int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sent), len(l.settled)
}

// compare counts the errors:
//
//	lost          acknowledged to the sender and never delivered
//	duplicates    delivered again after the receiver's acknowledgement was confirmed, or stored under two numbers
//	out of order  delivered for the first time after a higher number, or stored under a lower number than one that was
//	              sent before it
func (l *ledger) compare(d *api.Demo) {
	l.mu.Lock()
	defer l.mu.Unlock()
	byID := map[string][]receivedNote{}
	seen := map[uint64]bool{}
	var highest uint64
	for _, r := range l.received {
		if r.again {
			d.Duplicates++
		}
		if r.sender != l.sender {
			d.WrongSender++
		}
		if !seen[r.seq] {
			seen[r.seq] = true
			if r.seq < highest {
				d.OutOfOrder++
			}
			highest = max(highest, r.seq)
		}
		others := byID[r.id]
		if !slices.ContainsFunc(others, func(o receivedNote) bool { return o.seq == r.seq }) {
			d.Duplicates += min(1, len(others))
			byID[r.id] = append(others, r)
		}
	}
	highest = 0
	for _, s := range l.sent {
		d.Messages++
		d.Bytes += s.size
		if s.seq <= highest {
			d.OutOfOrder++
		}
		highest = max(highest, s.seq)
		copies := byID[s.id]
		if len(copies) == 0 {
			d.Lost++
			continue
		}
		for _, c := range copies {
			if c.digest != s.digest || c.seq != s.seq {
				d.WrongHash++
			}
		}
	}
}
