package client

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/wire"
)

// Setting is one mailbox setting and its value. Create settings with functions such as [TTLSetting] and [LeaseSetting].
// A value of 0 restores the default.
//
// It has these fields:
//
//	Setting wire.Setting // which setting
//	Value   uint64       // durations are in milliseconds
//
// Its method String returns the setting as name=value, such as "lease=30s". Text returns only the value, and Duration
// returns the value of a setting that is a duration.
type Setting = wire.SettingValue

// TTLSetting sets the mailbox's TTL, or retention period: the time after which a message expires, from 1 minute to
// 400 days. Only the owner can set more than 14 days, because senders and receivers accept a longer TTL only with the
// owner's signature.
func TTLSetting(d time.Duration) Setting { return millisSetting(wire.SettingLife, d) }

// LeaseSetting sets the default lease (visibility timeout). A receiver can override it with [Lease].
func LeaseSetting(d time.Duration) Setting { return millisSetting(wire.SettingLease, d) }

// FailuresSetting sets the number of failures after which a message moves to the dead-letter queue.
func FailuresSetting(n uint64) Setting { return Setting{Setting: wire.SettingFailures, Value: n} }

// MaxMessagesSetting limits the number of messages in the mailbox. Messages in all states count toward the limit.
func MaxMessagesSetting(n uint64) Setting { return Setting{Setting: wire.SettingMaxMessages, Value: n} }

// MaxBytesSetting limits the total size of the sealed messages in the mailbox.
func MaxBytesSetting(n uint64) Setting { return Setting{Setting: wire.SettingMaxBytes, Value: n} }

// DropOldestSetting sets whether a full mailbox drops its oldest messages (true) or rejects new messages (false).
// Leased messages are never dropped.
func DropOldestSetting(drop bool) Setting {
	if drop {
		return Setting{Setting: wire.SettingOverflow, Value: wire.OverflowDropOldest}
	}
	return Setting{Setting: wire.SettingOverflow, Value: wire.OverflowReject}
}

// PauseSetting pauses or resumes sending to the mailbox and receiving from it. Messages that are already leased can
// still be acknowledged.
func PauseSetting(sending, receiving bool) Setting {
	s := Setting{Setting: wire.SettingPause}
	if sending {
		s.Value |= wire.PauseSending
	}
	if receiving {
		s.Value |= wire.PauseReceiving
	}
	return s
}

// StrictOrderSetting sets whether the whole mailbox behaves like one ordering key (order=strict). Its messages are then
// handled one at a time, in the order in which they were stored. That includes messages that are already stored. Such a
// mailbox refuses messages with a priority.
func StrictOrderSetting(strict bool) Setting {
	if strict {
		return Setting{Setting: wire.SettingOrder, Value: wire.OrderStrict}
	}
	return Setting{Setting: wire.SettingOrder, Value: wire.OrderByKey}
}

// FailOnLeaseExpirySetting sets what an expired lease counts as. If fail is true (lease-expiry=failure), it is a
// failure of each message that the receiver was handling, so a poison message can take healthy ones with it to the
// dead-letter queue. If it is false (lease-expiry=crash, the default), poison messages are isolated first.
func FailOnLeaseExpirySetting(fail bool) Setting {
	if fail {
		return Setting{Setting: wire.SettingLeaseExpiry, Value: wire.LeaseExpiryFailure}
	}
	return Setting{Setting: wire.SettingLeaseExpiry, Value: wire.LeaseExpiryCrash}
}

// ContinueOnDeadSetting sets what happens to the later messages of an ordering key when a message is dead-lettered. If
// proceed is false (on-dead=hold, the default), they wait until the dead letter is requeued, discarded or expired. If
// it is true (on-dead=continue), they are delivered, including those that are already waiting.
func ContinueOnDeadSetting(proceed bool) Setting {
	if proceed {
		return Setting{Setting: wire.SettingOnDead, Value: wire.OnDeadContinue}
	}
	return Setting{Setting: wire.SettingOnDead, Value: wire.OnDeadHold}
}

// AuditSetting sets whether the cluster records which principal sends and reads which messages of the mailbox
// (audit=access). Only an operator can turn the records off again, or delete the mailbox while they are on.
func AuditSetting(access bool) Setting {
	if access {
		return Setting{Setting: wire.SettingAudit, Value: wire.AuditAccess}
	}
	return Setting{Setting: wire.SettingAudit, Value: wire.AuditNone}
}

// BackOffSetting sets the exponential backoff between retries of a failed message. The delay starts at first and
// doubles with each failure, up to most. It applies when a handler of [Client.Work], [Client.WorkBatch] or
// [Client.Subscribe] fails without specifying a delay.
//
// BackOffSetting returns two settings. In a list of settings, use [FirstBackOffSetting] and [MaxBackOffSetting].
func BackOffSetting(first, most time.Duration) []Setting {
	return []Setting{FirstBackOffSetting(first), MaxBackOffSetting(most)}
}

// FirstBackOffSetting sets the delay after a message's first failure; see [BackOffSetting].
func FirstBackOffSetting(d time.Duration) Setting { return millisSetting(wire.SettingBackOff, d) }

// MaxBackOffSetting sets the maximum delay after a failure (backoff-max); see [BackOffSetting].
func MaxBackOffSetting(d time.Duration) Setting { return millisSetting(wire.SettingBackOffMost, d) }

// RetryInTurnsSetting sets whether messages that keep coming back take turns with the others (retry-order=turns, the
// default), or go first because they are older (retry-order=oldest). With oldest, jobs that are postponed with [NotNow]
// or keep failing can starve the jobs behind them.
func RetryInTurnsSetting(turns bool) Setting {
	if turns {
		return Setting{Setting: wire.SettingRetryOrder, Value: wire.RetryOrderTurns}
	}
	return Setting{Setting: wire.SettingRetryOrder, Value: wire.RetryOrderOldest}
}

// MaxLeasedSetting limits how many messages all receivers of the mailbox have leased at a time, and 0 removes the
// limit. It is no lock, because a worker that is cut off can continue after its lease.
func MaxLeasedSetting(n uint64) Setting { return Setting{Setting: wire.SettingMaxLeased, Value: n} }

// DeliveryRateSetting limits the deliveries to all receivers of the mailbox to n in each period, and an n of 0 removes
// the limit. Retries count too. The rate is rounded down to a whole number per hour, and the range is from one an hour
// to a million a second. A burst is at most a tenth of a second's deliveries, or one.
func DeliveryRateSetting(n uint64, period time.Duration) Setting {
	s := Setting{Setting: wire.SettingDeliveryRate}
	if n == 0 {
		return s
	}
	s.Value = schema.MaxAmount // The cluster refuses that, and names the range.
	if perHour := float64(n) * float64(time.Hour) / float64(period); 1 <= perHour && perHour < schema.MaxAmount {
		s.Value = uint64(perHour)
	}
	return s
}

// DeadKeepSetting sets how long messages are retained in the dead-letter queue. The minimum is 1 minute.
func DeadKeepSetting(d time.Duration) Setting { return millisSetting(wire.SettingDeadKeep, d) }

// KeepSetting sets how long the mailbox retains messages after they were acknowledged, so that they can be read again.
// The range is 1 minute to 400 days, and 0 retains nothing. A message is never retained beyond its TTL.
//
// Only the owner can enable or lengthen retention, because the owner's keys must last as long as the retained messages.
// A shorter time also applies to the messages that are already retained.
func KeepSetting(d time.Duration) Setting { return millisSetting(wire.SettingKeep, d) }

// KeepMessagesSetting limits the number of messages that [KeepSetting] retains. The oldest ones are deleted first. Only
// the owner can raise or remove the limit.
func KeepMessagesSetting(n uint64) Setting {
	return Setting{Setting: wire.SettingKeepMessages, Value: n}
}

// KeepBytesSetting is like [KeepMessagesSetting], but limits the total size of the sealed messages.
func KeepBytesSetting(n uint64) Setting { return Setting{Setting: wire.SettingKeepBytes, Value: n} }

// TargetAgeSetting sets how long a message may wait before monitoring reports the mailbox as unhealthy.
func TargetAgeSetting(d time.Duration) Setting { return millisSetting(wire.SettingTargetAge, d) }

// DedupWindowSetting sets the deduplication window: the minimum time for which the mailbox remembers an idempotency
// [Key]. The range is 10 minutes to 7 days.
func DedupWindowSetting(d time.Duration) Setting { return millisSetting(wire.SettingDedupWindow, d) }

// KeysSetting sets where the mailbox's private keys are stored. Only the owner can set it.
//
// If keepsInCluster is true, which is the default for new mailboxes, the cluster stores the keys sealed to the owner's
// identity. Every host that has the identity can then read all messages.
//
// If keepsInCluster is false, the keys exist only in the owner's key store. Reading messages then requires a copy of
// the key store, so a stolen identity key is not enough. You can choose this only before the mailbox has keys, for
// example with [With]. The keyring notes the choice, so its keys reach the cluster only if a host that has them changes
// the setting.
func KeysSetting(inCluster bool) Setting {
	if inCluster {
		return Setting{Setting: wire.SettingKeys, Value: wire.KeysCluster}
	}
	return Setting{Setting: wire.SettingKeys, Value: wire.KeysLocal}
}

// KeysLastSetting sets whether a mailbox accepts messages for as long as its TTL while its owner is away
// (keys-last=ttl), in place of 30 days. It needs a TTL above 30 days, and only the owner can change it.
//
// That has a price. All messages that arrive in that time are sealed to one key, and a compromised node can offer a
// stolen key to new senders for that long.
func KeysLastSetting(untilTTL bool) Setting {
	if untilTTL {
		return Setting{Setting: wire.SettingKeysLast, Value: wire.KeysLastTTL}
	}
	return Setting{Setting: wire.SettingKeysLast, Value: wire.KeysLastDefault}
}

// KeysLastYearSetting lets a mailbox accept messages for up to a year while its owner is away (keys-last=1y), whatever
// its TTL is. It has the price of [KeysLastSetting], which also turns it off. It is the default for new mailboxes with
// keys=cluster.
func KeysLastYearSetting() Setting {
	return Setting{Setting: wire.SettingKeysLast, Value: wire.KeysLastYear}
}

func millisSetting(s wire.Setting, d time.Duration) Setting {
	if d < 0 {
		d = 1 // the cluster refuses that, as it does everything that is too short
	}
	return Setting{Setting: s, Value: uint64((d + time.Millisecond - 1) / time.Millisecond)}
}

// SetMailbox changes a mailbox's settings and returns the updated mailbox. The new settings apply to messages that are
// stored or leased afterwards. The principal must own the mailbox or have the manage permission. Without the stat
// permission, the result contains only the name, ID, group and owner.
//
// To apply a longer TTL to the messages that are waiting, call [Client.ProlongMessages] afterwards.
//
// SetMailbox retries if a reply is lost. The retry can overwrite a concurrent change by another client.
func (c *Client) SetMailbox(ctx context.Context, name string, settings ...Setting) (Mailbox, error) {
	box, err := c.mailbox(name)
	if err != nil {
		return Mailbox{}, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var known wire.ResolveReply
	if err := c.callSlot(ctx, box.slot, &wire.Resolve{Name: name}, &known); err != nil {
		return Mailbox{}, c.explainDenial(name, wire.ActionManage, err)
	}
	if err := box.keys.ChooseSettings(ctx, known.ID, settings); err != nil {
		return Mailbox{}, err
	}
	box.markOutdated(wire.MailboxRef{Slot: box.slot, ID: known.ID})
	if settinglist.ValueOf(settings, wire.SettingKeys) == wire.KeysCluster {
		known, err := box.keys.RenewIfDue(ctx)
		if err == nil && box.keys.KeepsInCluster(known) {
			_, err = box.keys.LoadRing(ctx, known) // which brings the keys there, if renewIfDue could not
		}
		if err != nil {
			return Mailbox{}, err
		}
	}
	if known.Owner == c.Principal() {
		box.keys.RenewInPassing(ctx)
	}
	shown, err := c.ShowMailbox(ctx, name)
	if errs.Is(err, CodePermissionDenied) {
		return Mailbox{Name: name, ID: known.ID, Group: known.Group, Owner: known.Owner}, nil
	}
	c.warnOfLowRate(shown)
	return shown, err
}

// warnOfLowRate reports the result of [Mailbox.CheckDeliveryRate].
func (c *Client) warnOfLowRate(m Mailbox) {
	if tooLow := m.CheckDeliveryRate(); tooLow != nil {
		c.warn(m.Name, "%v", tooLow)
	}
}

// CheckDeliveryRate returns an error with advice if RateTooLow is set. [Client.SetMailbox] and [Client.EnsureMailboxes]
// report it as an [EventWarning].
func (m Mailbox) CheckDeliveryRate() error {
	rate := Setting{Setting: wire.SettingDeliveryRate, Value: settinglist.ValueOf(m.Settings, wire.SettingDeliveryRate)}
	backlog := m.Ready + m.Parked + m.Behind
	if !m.RateTooLow || rate.Value == 0 {
		return nil
	}
	return fmt.Errorf("at %v, the %d waiting messages take %s, so some may expire unread: raise the rate, or raise "+
		"the TTL and prolong them", rate, backlog, schema.DrainTime(backlog, rate.Value).Round(time.Second))
}

// Opens is a bit set of optional message formats, which older receivers and clients in other languages may not support.
// Its String method returns the names of the formats. See [OpensSetting].
type Opens = wire.Opens

// The optional message formats: compressed bodies, large messages, bodies shared by a fan-out, and all three. This
// package can receive all of them.
const (
	OpensCompressed = wire.OpensCompressed
	OpensLarge      = wire.OpensLarge
	OpensShared     = wire.OpensShared
	OpensAll        = wire.OpensAll
)

// OpensSetting declares which optional message formats all receivers of the mailbox support. Senders use only these
// formats. Only the owner can set it. After a format is disabled, running senders may continue to use it for a minute.
func OpensSetting(forms Opens) Setting {
	return Setting{Setting: wire.SettingOpens, Value: uint64(forms)}
}

// LifeUnsigned reports whether a mailbox has a TTL above 14 days that the owner's current key has not signed. In that
// case, senders use a TTL of 14 days. The owner signs the TTL by applying [TTLSetting] again. It also signs the TTL
// automatically when it receives, if its keyring confirms the value.
func (c *Client) LifeUnsigned(ctx context.Context, mailbox string) (bool, error) {
	reply, record, err := c.fetchUnpinnedRecord(ctx, mailbox)
	if record == nil || reply.SignedLife() == nil {
		return false, err
	}
	_, err = envelope.VerifyLife(reply.SignedLife(), record.Owner().Key, reply.ID)
	return err != nil, nil
}

// fetchUnpinnedRecord returns what the nodes say of a mailbox, with its key record if it has one. Nothing may be sealed
// to that record, because it is not compared with the pins.
func (c *Client) fetchUnpinnedRecord(ctx context.Context, mailbox string,
) (*wire.ResolveReply, *envelope.KeyRecord, error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return nil, nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	reply := new(wire.ResolveReply)
	if err := c.callSlot(ctx, box.slot, &wire.Resolve{Name: mailbox}, reply); err != nil || reply.RecordVersion == 0 {
		return reply, nil, err
	}
	record, err := envelope.ParseKeyRecord(reply.Record)
	if err != nil {
		return nil, nil, errs.New(CodeBadSeal, err, "cannot parse the mailbox's key record")
	}
	return reply, record, nil
}
