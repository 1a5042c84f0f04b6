package server

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/census"
	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// defaultPolicy is the policy of every mailbox: no other can be set.
const defaultPolicy = wire.PolicySealedOnly

// handleMailboxShow describes a mailbox, including the receipts that have long waited for it in outboxes.
func handleMailboxShow(r *request, m *wire.MailboxShow) (wire.Message, error) {
	g, mb, err := r.mailboxByName(m.Name, wire.ActionStat)
	if err != nil {
		return nil, err
	}
	asks := r.server.receipts.AsksAboutDelayed(mb)
	show := func() (wire.Message, error) {
		delayed := r.server.receipts.FindDelayed(r.ctx, receipts.TargetOf(g.ID(), mb), asks)
		if asks { // Much may have happened while other nodes answered.
			if g, mb, err = r.mailboxByName(m.Name, wire.ActionStat); err != nil {
				return nil, err
			}
		}
		info, err := g.describeMailbox(mb)
		if err != nil {
			return nil, err
		}
		delayed.AddTo(&info)
		info.SetDisk(r.server.node.OnDisk(info.Bytes))
		return &info, nil
	}
	if asks {
		return r.respondInBackground(show)
	}
	return show()
}

// describeMailbox returns the description of a mailbox for clients.
func (g *mailGroup) describeMailbox(mb *storage.Mailbox) (wire.MailboxInfo, error) {
	// The state and the rows that it points to must be from the same moment.
	snapshot, closer, err := g.Messages()
	if err != nil {
		return wire.MailboxInfo{}, err
	}
	defer closer.Close()
	info, err := mailboxInfo(snapshot, mb, g.ID(), g.Level(), g.server.numbers)
	if err != nil {
		return info, err
	}
	if mb.KeyVersion > 0 {
		info.SetOwnerKey(mb.Identity)
	}
	tooLow, err := census.IsRateTooLow(snapshot, mb, g.NowMillis())
	if tooLow {
		info.SetRateTooLow()
	}
	return info, err
}

// mailboxInfo builds the description of a mailbox for clients from a snapshot: its counts, settings and key epochs.
func mailboxInfo(snapshot storage.Reader, mb *storage.Mailbox, group uint16, level uint8, numbers numbering,
) (wire.MailboxInfo, error) {
	state, err := snapshot.MailboxState(mb.Number)
	if err != nil {
		return wire.MailboxInfo{}, err
	}
	oldest, err := snapshot.OldestMillis(mb.Number)
	if err != nil {
		return wire.MailboxInfo{}, err
	}
	info := wire.MailboxInfo{
		Name: mb.Name, ID: mb.ID, Slot: wire.SlotOf(mb.Name), Group: group, Owner: mb.Owner, Policy: defaultPolicy,
		Ready: state.Ready(), Leased: state.Leased, Parked: state.Delayed, Dead: state.Dead, Bytes: state.Bytes,
		CreatedMillis: mb.CreatedMillis, OldestMillis: oldest, RecordVersion: mb.KeyVersion,
		NextSeq: numbers.toClient(state.Next),
	}
	settings := machine.SettingsOf(mb)
	info.LeaseMillis, info.TTLMillis = uint32(settings[machine.SettingLease]), settings[machine.SettingLife]
	values := make([]wire.SettingValue, 0, len(settings))
	for _, s := range machine.ReportedSettings(mb, level) {
		values = append(values, wire.SettingValue{Setting: wire.Setting(s.Number), Value: s.Value})
	}
	info.SetSettings(values)
	if mb.ReceiptConsent != nil {
		info.SetReceiptConsent(mb.ReceiptConsent)
	}
	info.SetExtension(mb.Extension)
	info.SetEnded(state.Ended.Expired, state.Ended.Dropped)
	info.Parked += state.Parked.Behind // Clients that do not know ordering keys must get the right total.
	info.SetOrdering(census.CountOrdering(&state))
	addOpenGaps(&info, mb, &state.Features.Gaps)
	info.SetPieces(state.Parked.Pieces, state.Parked.UploadBytes)
	info.SetRetained(state.Features.Retained.Messages, state.Features.Retained.Bytes)
	for _, e := range state.Epochs {
		if e.Epoch == wire.ReceiptEpoch { // Owners look for the key of each epoch in the list.
			info.SetClusterReceipts(e.Waiting)
		} else {
			info.Waiting = append(info.Waiting, wire.EpochCount{Epoch: e.Epoch, Messages: e.Waiting})
		}
	}
	return info, nil
}

// pageRoom is the maximum size in bytes of a page's items, so that the page fits into a frame.
const pageRoom = wire.FrameBytes - 8<<10

// handleMailboxList lists the mailboxes of one group or of all groups, ordered by name.
func handleMailboxList(r *request, m *wire.MailboxList) (wire.Message, error) {
	return r.listGroups(m.Group, m)
}

// listMailboxes returns a page of the mailboxes in part that the caller may see, or of the subscribers of a topic if
// the request has one.
func listMailboxes(c *caller, m *wire.MailboxList, part scope) (wire.Message, error) {
	if m.Topic() != "" {
		return listSubscribers(c, m, part)
	}
	found, more, err := c.listVisibleMailboxes(query{
		groups: part.groups, in: storage.AllNames(), prefix: m.Prefix, after: m.After, limit: int(m.Limit),
		use: wire.ActionStat, step: part.step,
	})
	if err != nil {
		return nil, err
	}
	reply := &wire.MailboxListReply{}
	size := 0
	for i := range found {
		if err := part.step(); err != nil {
			return nil, err
		}
		info, err := found[i].group.describeMailbox(&found[i].Mailbox)
		if err != nil {
			return nil, err
		}
		size += infoSize(&info)
		if size > part.room {
			found, more = found[:i], true
			break
		}
		reply.Items = append(reply.Items, info)
	}
	if more {
		reply.Next = found[len(found)-1].Name
	}
	return reply, nil
}

// infoSize returns the most that an item adds to a page.
func infoSize(info *wire.MailboxInfo) int {
	return 490 + len(info.Name) + len(info.Owner) + 14*len(info.Waiting)
}

var errOtherID = refusal(wire.CodeMailboxGone, "the mailbox with this name has a different id")

// handleMailboxDelete deletes a mailbox and its secret, and ends its receivers.
func handleMailboxDelete(r *request, m *wire.MailboxDelete) (wire.Message, error) {
	g, mb, err := r.mailboxByName(m.Name, wire.ActionManage)
	if err == nil && mb.ID != m.ID {
		err = errOtherID
	}
	if err == nil {
		err = r.mayEndAudit(mb)
	}
	if err != nil {
		return nil, err
	}
	remove, forget := machine.MailboxDelete{Principal: r.principal, Mailbox: m.ID}, machine.KeyDelete{Mailbox: m.ID}
	return r.proposeChange(change{
		group: g, mailbox: mb, needs: wire.ActionManage, act: r.newMailboxEvent(audit.MailboxDelete, mb, nil),
		command: remove.Append, also: []node.Command{node.NewCommand(forget.Append, node.Nobody{})},
		after: func(*machine.Outcome) {
			g.ForgetKey(m.ID)
			g.handleMailboxDeleted(m.ID)
		},
	})
}

// handleMailboxSet changes settings of a mailbox.
func handleMailboxSet(r *request, m *wire.MailboxSet) (wire.Message, error) {
	g, mb, err := r.mailboxByName(m.Name, wire.ActionManage)
	if err == nil && mb.ID != m.ID {
		err = errOtherID
	}
	if err == nil {
		err = cmp.Or(checkOwnerOnly(r, mb, m.Settings), checkKeysStay(mb, m.Settings))
	}
	if err == nil && slices.Contains(m.Settings, wire.SettingValue{Setting: wire.SettingAudit}) {
		err = r.mayEndAudit(mb)
	}
	if err == nil {
		err = checkSettingsLevel(g, m.Settings)
	}
	command := machine.MailboxSet{Principal: r.principal, Mailbox: m.ID, SignedTTL: m.SignedLife()}
	for _, v := range m.Settings {
		if err == nil {
			err = checkSetting(v)
		}
	}
	command.Settings, command.ReceiptConsent = storedSettings(m.Settings), m.ReceiptConsent()
	command.Extension = m.Extension()
	switch {
	case err != nil:
	case mb.Owner != r.principal && machine.RetainsMore(mb, command.Settings):
		err = notOwner("only the owner of the mailbox can enable keep, lengthen it or raise its limits")
	case len(m.Settings) == 0:
		err = refusal(wire.CodeBadRequest, "the request contains no settings")
	case needsSignature(m.Settings[0]) != (len(command.SignedTTL) > 0), len(command.SignedTTL) > maxSignedTTLBytes:
		err = errSignedLife
	default:
		err = cmp.Or(checkConsent(m.Settings, command.ReceiptConsent), checkExtension(m.Settings, command.Extension))
	}
	if err != nil {
		return nil, err
	}
	return r.proposeChange(change{
		group: g, mailbox: mb, needs: wire.ActionManage, act: newSettingsEvent(r, mb, m.Settings, g.Level()),
		command: command.Append, after: func(o *machine.Outcome) {
			g.endPace(o.Mailbox) // The delivery rate may have changed.
			g.WakeReceivers(o)
		},
	})
}

// checkSettingsLevel returns an error that names the first setting for which a group's feature level is too low.
func checkSettingsLevel(g Group, settings []wire.SettingValue) error {
	for i, v := range settings {
		level := machine.SettingsLevel(storedSettings(settings[i : i+1]))
		if g.Level() < level {
			return refusal(wire.CodeUnsupported, "the cluster's upgrade is not finished: %s needs feature level %d",
				v.Setting, level)
		}
	}
	return nil
}

// storedSettings converts the settings of a request into their stored form.
func storedSettings(values []wire.SettingValue) (all []storage.Setting) {
	for _, v := range values {
		all = append(all, storage.Setting{Number: uint8(v.Setting), Value: v.Value})
	}
	return all
}

// namedAtZero lists the settings whose value 0 an audit event names by its word, and not as "default".
var namedAtZero = []wire.Setting{wire.SettingAudit, wire.SettingKeysLast, wire.SettingRetryOrder}

// newSettingsEvent returns the audit event for a change of settings. It returns nil if the owner makes the change
// before it has published a key record, because that is part of creating the mailbox. It also returns nil if the owner
// only extends a further key record.
func newSettingsEvent(r *request, mb *storage.Mailbox, settings []wire.SettingValue, level uint8) *machine.Audit {
	if mb.KeyVersion == 0 && r.isOwningService(mb) && !machine.Audited(mb) ||
		len(settings) == 1 && extendsKeys(settings[0]) && machine.HasSettings(mb, storedSettings(settings), level) {
		return nil
	}
	var details []string
	for _, v := range settings {
		var value any = v.Value
		if v.Value == 0 && !slices.Contains(namedAtZero, v.Setting) {
			value = "default"
		} else if _, ok := v.Duration(); ok {
			value = millis(v.Value)
		} else if v.Setting >= wire.SettingOpens { // The released format has numbers for overflow, pause and keys.
			value = v.Text()
		}
		details = append(details, fmt.Sprintf("%s=%v", v.Setting, value))
	}
	act := r.newMailboxEvent(audit.MailboxSet, mb, nil, details...)
	if slices.ContainsFunc(settings, func(v wire.SettingValue) bool { return v.Setting == wire.SettingAudit }) {
		act.Routine = false // It must not be merely counted.
		on := slices.Contains(settings, wire.SettingValue{Setting: wire.SettingAudit, Value: wire.AuditAccess})
		if on != machine.Audited(mb) {
			act.Recording = &storage.Recording{Mailbox: mb.ID, CreatedMillis: mb.CreatedMillis, On: on}
		}
	}
	return act
}

// checkOwnerOnly returns an error if a setting is reserved for the mailbox's owner, and the caller is someone else.
func checkOwnerOnly(r *request, mb *storage.Mailbox, settings []wire.SettingValue) error {
	for _, v := range settings {
		if s, _ := schema.ByNumber(uint8(v.Setting)); s.OwnerOnly && mb.Owner != r.principal {
			return notOwner("only the owner of the mailbox can change the " + s.Name + " setting")
		}
	}
	return nil
}

// checkKeysStay returns an error if the settings would remove private keys that are in use from the cluster.
func checkKeysStay(mb *storage.Mailbox, settings []wire.SettingValue) error {
	i := slices.IndexFunc(settings, func(v wire.SettingValue) bool { return v.Setting == wire.SettingKeys })
	if i >= 0 && mb.KeyVersion > 0 && settings[i].Value != wire.KeysCluster &&
		machine.SettingsOf(mb)[machine.SettingKeys] == machine.KeysCluster {
		return refusal(wire.CodePreconditionFailed, "the private keys are already stored in the cluster: to keep "+
			"keys only with their owner, create a new mailbox")
	}
	return nil
}

// checkConsent requires the owner's consent if and only if the settings turn signed receipts on.
func checkConsent(settings []wire.SettingValue, consent []byte) error {
	signed := slices.Contains(settings, wire.SettingValue{Setting: wire.SettingReceipts, Value: wire.ReceiptsSigned})
	if signed != (len(consent) > 0) || len(consent) > math.MaxUint8 {
		return refusal(wire.CodeBadRequest, "the owner's signature is required for receipts=signed, and is not "+
			"allowed otherwise: use a client that supports signed receipts")
	}
	return nil
}

// extendsKeys reports whether a setting makes a mailbox's keys last longer than the default.
func extendsKeys(v wire.SettingValue) bool {
	return v.Setting == wire.SettingKeysLast && v.Value != wire.KeysLastDefault
}

// checkExtension requires the extension of a key record if and only if the settings have keys-last=ttl or 1y.
func checkExtension(settings []wire.SettingValue, extension []byte) error {
	if slices.ContainsFunc(settings, extendsKeys) != (len(extension) > 0) || len(extension) > math.MaxUint8 {
		return refusal(wire.CodeBadRequest, "the owner's signature is required for keys-last=ttl or 1y, and is not "+
			"allowed otherwise: use a client that supports this setting")
	}
	return nil
}

// maxSignedTTLBytes limits the size of the owner's signed statement of a TTL. Only clients read the statement.
const maxSignedTTLBytes = 255

var errSignedLife = refusal(wire.CodeBadRequest,
	"the owner's signature is required for a TTL above 14d, and is not allowed otherwise")

// needsSignature reports whether a setting is a TTL above the default, which the owner must sign.
func needsSignature(v wire.SettingValue) bool {
	return v.Setting == wire.SettingLife && v.Value > uint64(timeToLive.Milliseconds())
}

// checkSetting rejects a value that the state machine would reject, with an error that names the allowed range.
func checkSetting(v wire.SettingValue) error {
	least, most, ok := machine.SettingBounds(uint8(v.Setting))
	switch {
	case !ok:
		return refusal(wire.CodeUnsupported, "this node does not support setting %d", v.Setting)
	case v.Value == 0 || least <= v.Value && v.Value <= most:
		return nil
	}
	s, _ := schema.ByNumber(uint8(v.Setting))
	if s.Kind == schema.Duration || s.Kind == schema.Rate {
		return refusal(wire.CodeBadRequest, "%s must be from %s to %s", s.Name, s.Format(least), s.Format(most))
	}
	return refusal(wire.CodeBadRequest, "%s must be from %d to %d", s.Name, least, most)
}

// handleMailboxExplain returns the condition of a mailbox: its counts, its troubles and its last receiver.
func handleMailboxExplain(r *request, m *wire.MailboxExplain) (wire.Message, error) {
	if m.ForSender() {
		return explainToSender(r, m.Name)
	}
	g, mb, err := r.mailboxByName(m.Name, wire.ActionStat)
	if err != nil {
		return nil, err
	}
	condition, err := r.server.census.Explain(g.ID(), mb)
	if last := g.lastAcks.findReceiver(mb.ID); last != nil && r.mayLocate(last) {
		condition.SetLastReceiver(last.instance, last.address)
	}
	return &condition, err
}

// explainToSender returns only those troubles of a mailbox that a sender can also learn by sending.
func explainToSender(r *request, name string) (wire.Message, error) {
	g, mb, err := r.mailboxByName(name, wire.ActionSend, wire.ActionStat)
	if err != nil {
		return nil, err
	}
	all, err := r.server.census.Explain(g.ID(), mb)
	if r.server.mayStore(g) != nil {
		all.Troubles |= wire.TroubleFull
	}
	return &wire.MailboxCondition{Name: mb.Name, Troubles: all.Troubles & wire.SendTroubles}, err
}

// handleMailboxSurvey scans a part of one group's mailboxes for their conditions. It requires stat on all mailboxes, so
// that no other caller can make a node scan all of them.
func handleMailboxSurvey(r *request, m *wire.MailboxSurvey) (wire.Message, error) {
	if err := r.mayOnPattern(wire.ActionStat, ">"); err != nil {
		return nil, err
	}
	g, err := r.server.mailGroup(m.Group)
	if err == nil {
		r.group, err = g, g.MustLead()
	}
	if err != nil {
		return nil, err
	}
	return r.runJob(r.account.listings, func() (wire.Message, error) {
		defer r.batchPace().chargeAndPause()
		return r.server.census.Survey(g.ID(), m)
	})
}
