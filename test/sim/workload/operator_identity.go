package workload

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	ownerRekeyed      = world.Declare("owner rekeyed")
	senderRekeyed     = world.Declare("sender rekeyed")
	epochBegun        = world.DeclareRare("key of a new epoch published")
	epochKeyDestroyed = world.DeclareRare("key of an old epoch destroyed")
	epochKeyKept      = world.DeclareRare("key of an old epoch kept for a waiting message")
)

// fingerprint returns the fingerprint of the key in a service's directory.
func (t *turn) fingerprint(s *service) string { return envelope.Fingerprint(t.readIdentityKey(s)) }

func (t *turn) readIdentityKey(s *service) [32]byte {
	_, key, _, err := client.PublicIdentity(filepath.Join(s.identity.Dir, "identity.key"))
	t.must("reading the identity of "+s.name, err)
	return key
}

// rekeyOwner rekeys the owner of mailboxes in which messages with a long TTL wait.
func (t *turn) rekeyOwner() {
	if len(t.operator.private) == 0 {
		t.fillPrivate()
	}
	s := pick(t, t.owners)
	if len(t.operator.private) > 0 {
		s = t.operator.private[0].owner
	}
	if !t.rekeyService(s) {
		return
	}
	t.world.Count(ownerRekeyed)
	// A sender that has just started resolves the mailboxes anew, and must still give its messages the long TTL.
	sender := t.anySender()
	sender.restart(nil)
	for _, b := range t.operator.private {
		t.checkLabels(b)
		t.sendPlain(sender, b)
	}
}

// rekeySender rekeys a service whose messages wait in mailboxes.
func (t *turn) rekeySender() {
	s := t.anySender()
	for _, b := range t.operator.private {
		t.sendPlain(s, b)
	}
	if t.rekeyService(s) {
		t.world.Count(senderRekeyed)
	}
}

// rekeyService stops a service, runs "sealmq id rekey" until it succeeds, and starts the service again. All its
// mailboxes must then belong to the new key, with a TTL that senders accept.
func (t *turn) rekeyService(s *service) bool {
	o := &t.operator
	if o.rekeys == nil {
		o.rekeys = map[string]int{}
	}
	if o.rekeys[s.name]++; o.rekeys[s.name] > world.MaxRekeys {
		return false
	}
	former := t.fingerprint(s)
	s.restart(func() {
		t.repeat("rekeying "+s.name, s.identity.Rekey)
	})
	t.world.Logf("operator: rekeyed %s", s.name)
	if t.ctx.Err() == nil && t.fingerprint(s) == former {
		t.world.Failf("%s has the same key after a rekey", s.name)
	}
	return t.repeat("checking the rekey of "+s.name, func(ctx context.Context) error {
		own, err := s.client().OwnMailboxes(ctx)
		if err != nil {
			return err
		}
		for _, b := range slices.Concat(t.all(), o.private) {
			if b.owner != s {
				continue
			}
			if !slices.Contains(own, b.name) {
				return fmt.Errorf("%s is not among the mailboxes of the new key", b.name)
			}
			if unsigned, err := s.client().LifeUnsigned(ctx, b.name); err != nil {
				return err
			} else if unsigned {
				t.world.Failf("after the rekey of %s, senders ignore the TTL of %s", s.name, b.name)
			}
		}
		return nil
	})
}

// renewKeys does what an owner's client does every hour while it receives, for all mailboxes of the owner.
func (t *turn) renewKeys(s *service) bool {
	return t.repeat("renewing the keys of "+s.name, func(ctx context.Context) error {
		results, err := s.client().RenewKeys(ctx, s.name+".>")
		for _, r := range results {
			err = errors.Join(err, r.Err)
		}
		return err
	})
}

// checkEpochs renews the keys of all mailboxes and looks at the keyrings of those that last. A keyring must not have a
// key beyond its maximum age. The model notices a key that was destroyed too early, because its messages are lost.
func (t *turn) checkEpochs() {
	o := &t.operator
	dirs := map[*service]string{}
	for _, s := range t.owners {
		if !t.renewKeys(s) {
			return
		}
		dirs[s] = t.findKeyrings(s)
	}
	before := o.epochs
	o.epochs = map[[16]byte][]heldKey{}
	for _, b := range slices.Concat(t.all(), o.private) {
		m, exists := t.show(b.name)
		if !exists {
			continue
		}
		held, err := readKeyring(filepath.Join(dirs[b.owner], hex.EncodeToString(m.ID[:])+".keys"))
		if !t.must("reading the keyring of "+b.name, err) {
			return
		}
		o.epochs[m.ID] = held
		t.checkKeyring(m, before[m.ID], held)
	}
}

// findKeyrings returns a directory with the keyrings of a service. If its programs have no key store, a further client
// copies the keyrings from the cluster.
func (t *turn) findKeyrings(s *service) (dir string) {
	if !t.world.Credentials {
		return filepath.Join(s.identity.Dir, "keyring")
	}
	dir = t.scratchPath("keyring")
	t.repeat("copying the keyrings of "+s.name, func(ctx context.Context) error {
		keys, err := client.OpenKeyStore(dir)
		if err != nil {
			return err
		}
		c, err := s.identity.Connect(ctx, func(o *client.Options) { o.KeyStore = keys })
		if err != nil {
			return err
		}
		defer c.Close()
		boxes, err := c.RenewKeys(ctx, s.name+".>")
		for _, b := range boxes {
			_, failed := c.Unreadable(ctx, b.Name) // It loads the keyring.
			err = errors.Join(err, failed)
		}
		return err
	})
	return dir
}

func (t *turn) checkKeyring(m client.Mailbox, before, held []heldKey) {
	has := func(keys []heldKey, epoch uint32) bool {
		return slices.ContainsFunc(keys, func(k heldKey) bool { return k.epoch == epoch })
	}
	for _, k := range held {
		waiting := slices.ContainsFunc(m.Waiting, func(w client.EpochCount) bool { return w.Epoch == k.epoch })
		switch age := time.Since(k.replaced); {
		case k.replaced.IsZero():
			if before != nil && !has(before, k.epoch) {
				t.world.Count(epochBegun)
			}
		case age > 25*time.Hour+max(m.TTL, 14*day)+15*day+time.Hour:
			t.world.Failf("%s still has the key of epoch %d, which was replaced %v ago", m.Name, k.epoch, age)
		case age > 25*time.Hour && waiting:
			t.world.Count(epochKeyKept)
		}
	}
	for _, k := range before {
		if !has(held, k.epoch) {
			t.world.Count(epochKeyDestroyed)
		}
	}
}

// heldKey describes one private key in a keyring.
type heldKey struct {
	epoch    uint32
	replaced time.Time // zero while senders still use the key
}

// readKeyring reads a keyring file as docs/reference/formats.md specifies it.
func readKeyring(path string) (held []heldKey, err error) {
	file, err := files.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := codec.NewReader(file)
	r.U8()
	r.Bytes8()
	r.Array16()
	r.Bytes8()
	for range r.U16() {
		r.U64()
		replaced := r.U64()
		key, err := envelope.ParseEpochKey(r.Take(int(r.U16())))
		if err != nil {
			return nil, err
		}
		k := heldKey{epoch: key.Number()}
		if replaced > 0 {
			k.replaced = time.UnixMilli(int64(replaced))
		}
		held = append(held, k)
	}
	return held, r.Err()
}
