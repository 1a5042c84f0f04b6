package rekeytest

import (
	"bytes"
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/sim/world"
)

// The service whose identity changes, and its partner. Each has a file with its name.
const (
	ownFile, partnerFile = "billing", "shop"
	ownDirectory         = "billing.id"
	partnerMailbox       = "shop.in"
)

var mailboxes = []string{"billing.a", "billing.b"}

// A site is a cluster in virtual time.
type site struct {
	*testing.T
	world   *world.World
	ctx     context.Context
	ca      string
	cluster *client.Context
	partner *client.Client // runs throughout, and keeps its pins

	atOnce     int
	outOfReach bool // --stolen cannot take the mailboxes back

	operator
	ledger
	deployed []byte // the file on the service's hosts
	cargo    *cargo // nil unless the service moves
}

func newCluster(t *testing.T) *site {
	w := world.New(t, world.Config{Seed: 1, Nodes: 1, Groups: 1})
	s := &site{T: t, world: w, ctx: w.Context(), ca: tree.CADir(w.Dir)}
	var err error
	s.cluster, err = client.LoadContext(tree.ContextFile(w.Dir))
	s.ok(err)
	return s
}

// newSite returns a site that has mail, and is ready for a command.
func newSite(t *testing.T, from start, atOnce int) *site {
	s := newCluster(t)
	s.atOnce = atOnce
	s.addServices("", t.Errorf)
	s.keepCopy()
	s.deployed = s.read(ownFile)
	s.partner = s.connect(partnerFile)
	_, err := s.partner.CreateMailbox(s.ctx, partnerMailbox)
	s.ok(err)
	s.ok(withClient(s.ctx, s.optionsOf(ownFile), func(own *client.Client) error {
		_, err := own.EnsureMailboxes(s.ctx,
			client.MailboxSpec{Name: mailboxes[0]}, client.MailboxSpec{Name: mailboxes[1]})
		return err
	}))
	time.Sleep(2 * time.Second) // A pin has its time in seconds, and must be newer than the signed name.
	s.sendMail(true)
	s.sendForgedMail()
	if from.before != nil {
		from.before(s)
	}
	return s
}

// addServices adds both services. Unless fromPrefix is empty, they move here from the files with that prefix.
func (s *site) addServices(fromPrefix string, say func(string, ...any)) {
	o := service.Operator{Client: s.world.Admin(), Context: s.cluster, CA: s.ca, Say: say}
	for _, names := range [][2]string{{ownFile, partnerFile}, {partnerFile, ownFile}} {
		spec := service.Spec{Name: names[0], Owns: []string{names[0] + ".>"}, Sends: []string{names[1] + ".>"}}
		spec.Out.Path = s.path(spec.Name)
		if fromPrefix != "" {
			spec.From = s.path(fromPrefix + spec.Name)
		}
		s.ok(o.Add(s.ctx, spec))
	}
}

func (s *site) prepareKey() {
	s.ok(s.runCommand(prepare, never).err)
	s.deployed = s.read(ownFile)
}

func (s *site) prepareAndSwitch() {
	s.prepareKey()
	s.ok(s.runCommand(switchKey, never).err)
}

// switchWithACopy switches as a thief could: the service follows, and the operator does not get the final file.
func (s *site) switchWithACopy() {
	s.prepareAndSwitch()
	s.copies, s.parents = s.copies[:len(s.copies)-1], s.parents[:len(s.parents)-1]
	s.takeCopy(len(s.copies) - 1)
	s.sendMail(true)
}

func (s *site) replaceWithoutReclaiming() {
	s.prepareKey()
	s.outOfReach = true
	s.runCommand(stolen, never)
	s.outOfReach = false
}

// unpackFile gives the service a directory with the parts of its file.
func (s *site) unpackFile() {
	s.ok(files.MkdirAll(s.path(ownDirectory), 0o700))
	for name, content := range s.readParts(s.read(ownFile)) {
		s.write(filepath.Join(ownDirectory, name), content)
	}
}

func (s *site) packDirectory() {
	parts, err := service.Pack(s.cluster, s.path(ownDirectory))
	s.ok(err)
	s.write(ownFile, parts.Marshal())
}

func (s *site) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) path(name string) string { return filepath.Join(s.world.Scratch, name) }

func (s *site) read(name string) []byte {
	text, err := files.ReadFile(s.path(name))
	s.ok(err)
	return text
}

func (s *site) write(name string, text []byte) { s.ok(durable.Replace(s.path(name), text)) }

func (s *site) optionsOf(name string) client.Options { return client.FromContext(s.path(name)) }

func (s *site) connect(name string) *client.Client { return harness.Connect(s, s.optionsOf(name)) }

func (s *site) canConnect(text []byte) bool {
	return withClient(s.ctx, client.FromCredentials(text), func(*client.Client) error { return nil }) == nil
}

// keepCopy notes the present version of the service's file.
func (s *site) keepCopy() {
	text := s.read(ownFile)
	if len(s.copies) == 0 || !bytes.Equal(s.copies[s.inHand], text) {
		s.parents, s.copies = append(s.parents, s.inHand), append(s.copies, text)
		s.inHand = len(s.copies) - 1
	}
}

// takeCopy makes the operator continue with another version of the file.
func (s *site) takeCopy(i int) {
	s.write(ownFile, s.copies[i])
	s.inHand = i
}
