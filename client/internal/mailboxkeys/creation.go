package mailboxkeys

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// FirstKeys are the keys of a mailbox that is about to be created. The client draws its id and knows that its first key
// record has version 1, so the keyring is written once, as it will be when the record is published.
type FirstKeys struct {
	Clocks  Clocks
	Item    wire.MailboxWanted
	Ring    *keystore.Ring // until it is stored
	Record  *envelope.KeyRecord
	Choices keystore.Choices
}

// InCluster reports whether the request gives the keyring to the cluster.
func (k *FirstKeys) InCluster() bool { return len(k.Item.Keyring) > 0 }

// GenerateFirstKeys makes the keys, the record and the signatures for a new mailbox.
func GenerateFirstKeys(owner *envelope.Identity, name string, id [16]byte, policy envelope.Policy, asked []setting,
	now Clocks) (k FirstKeys, err error) {
	k.Clocks = now
	settings := settinglist.Ordered(append([]setting{keysInCluster}, asked...))
	k.Item = wire.MailboxWanted{Name: name, ID: id, Settings: settings}
	k.Ring = &keystore.Ring{Mailbox: id, Name: name}
	empty := &View{Ref: wire.MailboxRef{ID: id}, Clocks: k.Clocks}
	plan := empty.planKeys(nil)
	if err := plan.generateKeys(k.Ring); err != nil {
		return k, err
	}
	k.Record = NextRecord(name, empty, plan.epochs, plan.date, policy)
	if k.Item.Record, err = k.Record.Sign(owner); err != nil {
		return k, err
	}
	notePublished(k.Ring, &View{Record: k.Record, Version: k.Record.Version})
	k.Ring.Choices = withSettings(k.Ring, settings, k.Clocks.Local, true)
	k.Ring.Choices.Policy = k.Record.Policy & keystore.NotedPolicies
	k.Choices = k.Ring.Choices
	if NeedsConsent(settings) {
		k.Item.SetReceiptConsent(owner.SignReceiptConsent(name, id))
	}
	if life := lifeToSign(settings); life > 0 {
		noteLife(k.Ring, life.Truncate(time.Minute), keyringTime(k.Clocks, life))
		k.Item.SignedLife, err = owner.SignLife(id, life)
	}
	if err == nil && ExtendsKeys(settings) {
		var signed []byte
		signed, err = extendRecord(owner, k.Record, extensionLength(lifeToSign(settings), settings...))
		k.Item.SetExtension(signed)
	}
	if err == nil && settinglist.ValueOf(settings, wire.SettingKeys) == wire.KeysCluster {
		k.Item.Keyring, err = owner.SealKeyring(id, uploadablePart(k.Ring, nil).Marshal())
	}
	return k, err
}

// choosePlace tells the cluster where the private keys of a new mailbox are to be, unless somebody has said so.
func (k *Keeper) choosePlace(ctx context.Context, known *View, local bool) (*View, error) {
	if known.Keys != wire.KeysUnset {
		return known, nil
	}
	place := keysInCluster
	if local {
		place = keysOnHosts
	}
	m := &wire.MailboxSet{Name: k.name, ID: known.Ref.ID, Settings: []setting{place}}
	if err := k.askLeader(ctx, m, &wire.Done{}); err != nil {
		return nil, err
	}
	next := *known
	next.Keys = uint8(place.Value)
	return &next, nil
}
