package mailboxkeys

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// This file alone decides what an owner may sign and upload. Nodes can hide a setting or show an older signature, so
// the keyring notes the owner's choices: where the keys are, the policy, keys-last, the TTL and receipts.
//
// The note only ever forbids. A signature that it does not contradict counts, because older programs note nothing. The
// note never hastens the destruction of keys, because senders follow the TTL that the nodes show them. An extension
// does not say whether it stands for keys-last=ttl or 1y, so a year needs both a signature and the note.

type setting = wire.SettingValue

var (
	keysInCluster  = setting{Setting: wire.SettingKeys, Value: wire.KeysCluster}
	keysOnHosts    = setting{Setting: wire.SettingKeys, Value: wire.KeysLocal}
	keysLastTTL    = setting{Setting: wire.SettingKeysLast, Value: wire.KeysLastTTL}
	keysLastYear   = setting{Setting: wire.SettingKeysLast, Value: wire.KeysLastYear}
	signedReceipts = setting{Setting: wire.SettingReceipts, Value: wire.ReceiptsSigned}
)

func ttlSetting(ttl time.Duration) setting {
	return setting{Setting: wire.SettingLife, Value: uint64(ttl.Milliseconds())}
}

// allowed is what the owner may sign of the settings that the nodes show.
type allowed struct {
	ttl       time.Duration // 0 for a TTL that needs no signature
	extension bool
	keysLast  setting // what the extension stands for
	receipts  bool
}

// allowedBy returns which of the settings in a view the owner may sign, given the choices in its keyring.
func allowedBy(noted keystore.Choices, known *View) allowed {
	return allowed{
		ttl:       limitTTL(noted, known.SignedTTL),
		extension: known.Extends && !noted.Extension.IsOff(),
		keysLast:  notedKeysLast(noted),
		receipts:  known.Consent != ConsentNone && !noted.Receipts.IsOff(),
	}
}

// notedKeysLast returns the setting that an extension stands for: keys-last=1y if the keyring notes that, and otherwise
// keys-last=ttl.
func notedKeysLast(noted keystore.Choices) setting {
	if noted.Extension.Value == wire.KeysLastYear {
		return keysLastYear
	}
	return keysLastTTL
}

// limitTTL returns the chosen TTL in place of a longer one that the owner may have signed before that choice.
func limitTTL(noted keystore.Choices, shown time.Duration) time.Duration {
	if minutes := uint64(shown / time.Minute); minutes > noted.TTL.Value && minutes <= noted.LongestTTL {
		return time.Duration(noted.TTL.Value) * time.Minute
	}
	return shown
}

// keysAreLocal reports whether a keyring, as LoadRing returns it, must stay on the owner's hosts.
func keysAreLocal(known *View, ring *keystore.Ring) bool {
	place := ring.Noted().Place
	return known.Keys == wire.KeysLocal || place == wire.KeysLocal ||
		known.Keys == wire.KeysCluster && place != wire.KeysCluster
}

// placeKeys decides whether this host follows nodes that show keys=cluster, and up to which epoch it withholds its keys
// even so. exposed has the keys that are sealed to the identity already. A thief of the identity key can forge it, so
// only a private key in it proves that a host with the keyring has agreed.
func placeKeys(known *View, local, exposed *keystore.Ring) (follows bool, withheld uint32) {
	noted := local.Noted()
	_, highest, held := local.Epochs()
	isExposed := func(key keystore.Key) bool { return exposed.Entry(key.ID()) != nil }
	inUse := exposed != nil && len(exposed.Keys) > 0 &&
		(known.Record == nil || exposed.Entry(known.Record.Epochs[len(known.Record.Epochs)-1].ID()) != nil)
	switch {
	case known.releasesKeys:
		return true, 0
	case noted.Place == wire.KeysCluster:
		return true, noted.Withheld
	case !held:
		return noted.Place != wire.KeysLocal || inUse, 0
	case noted.Place == wire.KeysLocal:
		return isExposed(local.Keys[len(local.Keys)-1]), highest
	case slices.ContainsFunc(local.Keys, isExposed):
		return true, 0
	}
	// Without a note, local keys look just like an old copy of the cluster's.
	return inUse, highest
}

// uploadablePart returns the part of a keyring that may be sealed to the identity and leave this host.
func uploadablePart(ring, exposed *keystore.Ring) *keystore.Ring {
	part := ring.Clone()
	part.Choices = ring.Choices.Shared()
	part.Keys = slices.DeleteFunc(part.Keys, func(key keystore.Key) bool {
		return key.Number() <= ring.Choices.Withheld && exposed.Entry(key.ID()) == nil
	})
	return part
}

// noteBeforeNewKeys notes the choices that follow from making keys.
func noteBeforeNewKeys(k *keystore.Ring, known *View) {
	if len(k.Keys) == 0 && k.Choices.Place != wire.KeysLocal {
		k.Choices.Place = wire.KeysCluster
		if known.Keys == wire.KeysLocal {
			k.Choices.Place = wire.KeysLocal
		}
	}
	if known.reclaims && !known.Extends && k.Choices.Extension.At == 0 {
		// An extension that the former key signs later must not count. Every explicit choice overrides this one.
		k.Choices.Extension.At = 1
	}
}

// isChoice reports whether a setting is one of the security choices that a keyring notes.
func isChoice(s setting) bool {
	return s.Setting == wire.SettingKeys || s.Setting == wire.SettingKeysLast || s.Setting == wire.SettingLife ||
		s.Setting == wire.SettingReceipts
}

// withSettings returns the note of a keyring after the owner has asked for settings. Unless anew is set, a value that
// is noted already keeps its date.
func withSettings(k *keystore.Ring, settings []setting, now time.Time, anew bool) keystore.Choices {
	noted := k.Choices
	choose := func(c *keystore.Choice, value uint64) {
		if anew || c.At == 0 || c.Value != value {
			*c = c.Next(value, now)
		}
	}
	for _, s := range settinglist.Ordered(settings) {
		switch {
		case s == keysInCluster, s == keysOnHosts:
			noted.Place, noted.Withheld = uint8(s.Value), 0
		case s.Setting == wire.SettingKeysLast:
			choose(&noted.Extension, min(s.Value, wire.KeysLastYear))
		case s.Setting == wire.SettingReceipts:
			choose(&noted.Receipts, min(s.Value, 1))
		case s.Setting == wire.SettingLife:
			choose(&noted.TTL, uint64(lifeToSign(settings)/time.Minute))
			noted.LongestTTL = max(noted.LongestTTL, noted.TTL.Value, uint64(k.Life/time.Minute))
		}
	}
	return noted
}

// lifeToSign returns the life that settings give to messages if the owner has to sign it, and else 0.
func lifeToSign(settings []setting) time.Duration {
	millis := settinglist.ValueOf(settings, wire.SettingLife)
	if millis <= uint64(envelope.UsualLife.Milliseconds()) || millis > uint64(envelope.MaxLife.Milliseconds()) {
		return 0 // the cluster refuses what is too long
	}
	return time.Duration(millis) * time.Millisecond
}

// NeedsConsent reports whether settings turn signed receipts on.
func NeedsConsent(settings []setting) bool {
	return settinglist.ValueOf(settings, wire.SettingReceipts) == wire.ReceiptsSigned
}
