package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleMailboxSet changes settings of a mailbox.
func (c *conn) handleMailboxSet(request uint32, payload []byte) error {
	var m wire.MailboxSet
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(wire.SlotOf(m.Name))
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.named(g, m.Name, wire.ActionManage)
	if err == nil && mb.ID != m.ID {
		err = refusal(wire.CodeMailboxGone, "the mailbox of this name has another id")
	}
	if err == nil {
		err = c.maySetKeys(&mb, m.Settings)
	}
	if err == nil && mb.Owner != c.principal && slices.ContainsFunc(m.Settings, isOpens) {
		err = notOwner("only the owner of the mailbox says what its receivers open")
	}
	if err == nil {
		err = needsLevel(g, machine.LevelSettings)
	}
	command := machine.MailboxSet{Principal: c.principal, Mailbox: m.ID, SignedLife: slices.Clone(m.SignedLife())}
	for _, v := range m.Settings {
		if err == nil {
			err = checkSetting(v)
		}
	}
	command.Settings = storedSettings(m.Settings)
	switch {
	case err != nil:
	case len(m.Settings) == 0:
		err = refusal(wire.CodeBadRequest, "no setting is named")
	case needsSignature(m.Settings[0]) != (len(command.SignedLife) > 0), len(command.SignedLife) > signedLifeMost:
		err = errSignedLife
	}
	if err == nil {
		done := &setDone{plainDone{c, g, request}}
		err = c.proposeSet(g, &mb, m.Settings, node.NewCommand(command.Append, done))
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}

func storedSettings(values []wire.SettingValue) (all []storage.Setting) {
	for _, v := range values {
		all = append(all, storage.Setting{Number: uint8(v.Setting), Value: v.Value})
	}
	return all
}

// proposeSet proposes a change of settings. What an owner sets before its first key record is part of creating the
// mailbox, and no matter for the audit log.
func (c *conn) proposeSet(g *mailGroup, mb *storage.Mailbox, settings []wire.SettingValue, command node.Command) error {
	if mb.KeyVersion == 0 && mb.Owner == c.principal {
		return c.proposeUse(g, mb, wire.ActionManage, command)
	}
	var details []string
	for _, v := range settings {
		var value any = v.Value
		if v.Value == 0 {
			value = "default"
		} else if _, ok := v.Duration(); ok {
			value = millis(v.Value)
		} else if isOpens(v) {
			value = wire.Opens(v.Value)
		}
		details = append(details, fmt.Sprintf("%s=%v", v.Setting, value))
	}
	c.proposeAudited(c.mailboxAct(audit.MailboxSet, mb, nil, details...), g, mb, wire.ActionManage, command)
	return nil
}

// maySetKeys returns an error if the settings say where the private keys are, and the client may not do that.
func (c *conn) maySetKeys(mb *storage.Mailbox, settings []wire.SettingValue) error {
	i := slices.IndexFunc(settings, func(v wire.SettingValue) bool { return v.Setting == wire.SettingKeys })
	switch {
	case i < 0:
	case mb.Owner != c.principal:
		return notOwner("only the owner of the mailbox decides where its keys are")
	case mb.KeyVersion > 0 && settings[i].Value != wire.KeysCluster &&
		machine.SettingsOf(mb)[machine.SettingKeys] == machine.KeysCluster:
		return refusal(wire.CodePreconditionFailed, "the private keys are in the cluster already: for keys that never "+
			"leave their owner, create a new mailbox")
	}
	return nil
}

func isOpens(v wire.SettingValue) bool { return v.Setting == wire.SettingOpens }

// signedLifeMost bounds the owner's signed word for a life, which only clients read.
const signedLifeMost = 255

var errSignedLife = refusal(wire.CodeBadRequest, "a life above 14d, and no other one, needs the owner's signature")

func needsSignature(v wire.SettingValue) bool {
	return v.Setting == wire.SettingLife && v.Value > uint64(timeToLive.Milliseconds())
}

// needsLevel refuses what the nodes of a group do not use yet: for a moment after the cluster was made, and from the
// upgrade of its first node until an operator finishes the upgrade.
func needsLevel(g Group, level uint8) error {
	switch now := g.Level(); {
	case now >= level:
		return nil
	case now == 1:
		return refusal(wire.CodeUnavailable, "the cluster is new, and not all of its nodes have been seen yet")
	}
	return refusal(wire.CodeUnsupported, "the cluster's upgrade is not finished")
}

// checkSetting refuses a value that the machine would refuse, and says what is allowed.
func checkSetting(v wire.SettingValue) error {
	least, most, ok := machine.SettingBounds(uint8(v.Setting))
	switch {
	case !ok:
		return refusal(wire.CodeUnsupported, "this node does not know the setting %d", v.Setting)
	case v.Value == 0 || least <= v.Value && v.Value <= most:
		return nil
	}
	if _, ok := v.Duration(); ok {
		from, to := v, v
		from.Value, to.Value = least, most
		return refusal(wire.CodeBadRequest, "%s must be from %s to %s", v.Setting, from.Text(), to.Text())
	}
	return refusal(wire.CodeBadRequest, "%s must be from %d to %d", v.Setting, least, most)
}

func millis(n uint64) time.Duration { return time.Duration(n) * time.Millisecond }

// setDone answers a change of settings, and wakes receivers if receiving goes on.
type setDone struct{ plainDone }

func (d *setDone) Done(o *machine.Outcome, err error) {
	d.plainDone.Done(o, err)
	if err == nil && o.Wake {
		d.group.waits.wake(o.Mailbox, o.Ready)
	}
}
