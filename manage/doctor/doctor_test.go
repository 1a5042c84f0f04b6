package doctor

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

func ids(all []Finding) string {
	var found []string
	for _, f := range all {
		found = append(found, f.ID)
	}
	return strings.Join(found, " ")
}

func healthy() *Facts {
	f := NewFacts()
	f.Status = &admin.Status{
		Health: admin.HealthOK, CanLose: 1, Backups: soundBackups(f.Now),
		Groups: []admin.GroupStatus{{
			Leader: "n1", Level: 7, Commit: 1e6, Applied: map[string]uint64{"n1": 1e6},
			Voters: []string{"n1", "n2", "n3"}, CanLose: 1,
		}},
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		info := &wire.NodeInfo{
			Votes: true, MemoryMost: 1e9, Disk: wire.DiskInfo{Least: 4e9, Room: 1e10, JournalMost: 1e9},
		}
		f.Status.Nodes = append(f.Status.Nodes, admin.NodeStatus{Node: node, State: "ok", Level: 7, Info: info})
	}
	return f
}

// These facts are made up. The tests of packages broker and cmd/sealmq bring most of the states about.
func TestDiagnose(t *testing.T) {
	var f *Facts
	var n *admin.NodeStatus
	expiring := func(temporary bool, renew, until time.Duration) {
		n.Info.SetExpiring(temporary, wire.ExpiringCertificate{
			Principal: "shop", RenewMillis: f.Now.Add(renew).UnixMilli(), UntilMillis: f.Now.Add(until).UnixMilli(),
		})
	}
	for i, test := range []struct {
		want   string
		change func()
	}{
		{"", func() {}},
		{"node_behind", func() { f.Status.Groups[0].Applied["n2"] = 9e5 }},
		{"node_seeding", func() { n.State = "seeding" }},
		{"no_leader", func() { f.Status.Health, f.Status.Groups[0].Leader = admin.HealthNoLeader, "" }},
		{"nodes_outdated", func() { f.Status.Groups[0].Level = 6 }},
		{"upgrade_unfinished", func() { n.Level, f.Status.Nodes[1].Level, f.Status.Nodes[2].Level = 8, 8, 8 }},
		{"versions_differ not_checked", func() { n.Level, n.Info = 8, nil }},
		{"link_down", func() { n.Info.Peers = []wire.PeerInfo{{Node: "n1"}} }},
		{"clock_wrong", func() { f.Status.ClockAhead = -time.Hour }},
		{"time_held", func() { f.Status.TimeHeld = time.Hour }},
		{"time_ahead", func() { f.Status.TimeAhead, f.Status.ClockAhead = time.Hour, -time.Hour }},
		{"", func() { expiring(false, time.Hour, 2*time.Hour) }},
		{"client_certificate_ends_soon", func() { expiring(false, -time.Hour, time.Hour) }},
		{"client_certificate_ended", func() { expiring(false, -2*time.Hour, -time.Hour) }},
		{"temporary_certificate_ends_soon", func() { expiring(true, -time.Hour, time.Hour) }},
		{"voters_lost", func() { f.Status.Groups[0].LostVoters = 1 }},
		{"disk_not_destroyed", func() { f.Undestroyed = []string{"n4"} }},
		{"names_unsigned", func() { f.OwnName.Refused = errors.New("expired") }},
		{"mailbox_check", func() { f.Checks = []client.MailboxCheck{{Undone: []string{"keys", "ttl"}}} }},
		{"disk_slow", func() { n.Info.FsyncMicros = 1e6 }},
		{"disk_slow", func() { n.SlowDisk, n.Info.FsyncMicros = true, 1e6 }},
		{"disk_stalled", func() { n.State, n.Info, n.Err = "stalled", nil, errors.New("refused") }},
		{"memory_high", func() { n.Info.MemoryBytes = 2e9 }},
		{"journal_large", func() { n.Info.Disk.Journal = 2e9 }},
		{"", func() { n.Info.Disk.Journal, n.Info.Disk.Live = 2e9, 1e9 }},
		{"", func() { n.Info.Disk.Journal, n.Info.Disk.Live = 24e9, 10e9 }},
		{"", func() { n.Info.Disk.Journal, n.Info.Disk.JournalMost = 114e9, 100e9 }},
		{"journal_large", func() { n.Info.Disk.Journal, n.Info.Disk.JournalMost = 115e9, 100e9 }},
		{"disk_filling", func() { n.Info.Disk.Room = 1e9 }},
		{"", func() { n.Info.Disk.Growth, n.Info.Disk.TrendMillis = 1e10, 900_000 }},
		{"backup_failing", func() { f.Status.Backups.Failure = "why" }},
		{"backup_failing", func() { f.Status.Backups.Schedule.Every, f.Now = time.Hour, f.Now.Add(3*time.Hour) }},
		{"disk_stalled", func() { n.State = "stalled" }},
		{"would_not_start", func() { f.Starts["n2"] = "the token has expired" }},
		{"key_rotation_stuck", func() { f.Keys = []admin.NodeKeys{{Node: "n2", OldRoot: true}} }},
		{"key_rotation_stuck", func() { f.Keys = []admin.NodeKeys{{Node: "n2", Obstacle: "why"}} }},
		{"check_failed", func() { f.noteFailure("mailboxes", &client.Error{Code: client.CodeTimeout}) }},
		{"not_served check_failed", func() {
			f.Status = nil
			f.noteFailure("mailboxes", &client.Error{Code: client.CodeNotLeader})
		}},
		{"not_checked", func() { f.noteFailure("mailboxes", &client.Error{Code: client.CodePermissionDenied}) }},
		{"", func() { f.Status.Backups.OldestSecrets = f.Now.Add(-secretsOverdue) }},
		{"old_secrets", func() { f.Status.Backups.OldestSecrets = f.Now.Add(-secretsOverdue - time.Hour) }},
		{"old_secrets", func() { f.Status.Backups.OldestSecrets = time.UnixMilli(1) }},
		{"old_secrets", func() {
			f.Status.Backups.OldestSecrets, f.Status.Backups.Restored = f.Now.Add(-time.Hour), f.Now
		}},
		{"address_missing", func() { f.Host = &Host{Late: []error{errors.New("not here")}} }},
		{"not_a_member", func() { f.Host = &Host{Node: "n4"} }},
	} {
		f = healthy()
		n = &f.Status.Nodes[0]
		if test.change(); ids(Diagnose(f)) != test.want {
			t.Errorf("%d: found %+v, not %q", i, Diagnose(f), test.want)
		}
	}
}

// The nodes of an older release call themselves healthy, but this version's clients cannot use them.
func TestOldClusterGetsTheStepOfItsUpgrade(t *testing.T) {
	for supported, step := range map[int]string{5: "stop all nodes", 7: "sealmq upgrade finish"} {
		f := healthy()
		f.Status.Groups[0].Level = 5
		for i := range f.Status.Nodes {
			f.Status.Nodes[i].Level = supported
		}
		if found := Diagnose(f); ids(found) != "nodes_outdated" || !strings.Contains(found[0].Next, step) {
			t.Errorf("nodes that support level %d: found %+v", supported, found)
		}
	}
}

func TestExplain(t *testing.T) {
	for want, m := range map[string]Mailbox{
		"keys_lost":             {Unreadable: 1},
		"choice_undone":         {Check: client.MailboxCheck{Undone: []string{"keys"}}},
		"keys_unusable":         {Check: client.MailboxCheck{Receive: errors.New("elsewhere")}},
		"send_refused":          {Check: client.MailboxCheck{Send: errors.New("another key")}},
		"life_unsigned":         {LifeUnsigned: true},
		"keys_end":              {Keys: client.PublishedKeys{Until: time.Now(), Away: true}},
		"keys_misdated":         {Keys: client.PublishedKeys{From: time.Now(), Misdated: true}},
		"keys_last_unsigned":    {Keys: client.PublishedKeys{ExtensionUnsigned: true}},
		"no_key":                {Condition: client.Condition{Ready: 1, Receivers: 1, Keyless: 1}},
		"lease_limit leased":    {Condition: client.Condition{Ready: 1, Receivers: 1, Leased: LeasedMost}},
		"receivers_busy leased": {Condition: client.Condition{Ready: 1, Receivers: 1, Leased: 1}},
		"failing delayed dead":  {Condition: client.Condition{Failures: 3, Delayed: 1, Dead: 1}},
		"uploads":               {Shown: client.Mailbox{UploadBytes: 1}},
		"removed":               {Shown: client.Mailbox{Expired: 1}},
	} {
		if m.Shown.RecordVersion = 1; ids(Explain(&m)) != want {
			t.Errorf("found %+v, not %q", Explain(&m), want)
		}
	}
}

func TestExplainOrder(t *testing.T) {
	held := []wire.HeldKey{{Key: [8]byte{1}, Seq: 7, Waiting: 2}}
	for want, x := range map[string]struct {
		client.Condition
		order  wire.Ordering
		strict uint64
	}{
		"held_key dead":          {client.Condition{Dead: 1}, wire.Ordering{Behind: 2, HeldKeys: 1, Held: held}, 0},
		"held_key held_key dead": {client.Condition{Dead: 2}, wire.Ordering{Behind: 5, HeldKeys: 2, Held: held}, 0},
		"in_order leased":        {client.Condition{Leased: 1}, wire.Ordering{Behind: 2}, 0},
		"in_order delayed":       {client.Condition{Ready: 2, Delayed: 1, Receivers: 1}, wire.Ordering{}, 1},
		"no_receiver":            {client.Condition{Ready: 2}, wire.Ordering{}, 1},
	} {
		x.SetOrdering(x.order)
		m := Mailbox{Condition: x.Condition}
		m.Shown.RecordVersion, m.Shown.Settings = 1, []client.Setting{{Setting: wire.SettingOrder, Value: x.strict}}
		if ids(Explain(&m)) != want {
			t.Errorf("found %+v, not %q", Explain(&m), want)
		}
	}
}

func TestMailboxWithTwoTroublesIsNamedOnce(t *testing.T) {
	f := healthy()
	f.Troubled = &client.Survey{
		Counts: map[wire.Troubles]uint64{wire.TroubleNoReceiver: 1, wire.TroubleTooOld: 1, wire.TroubleFull: 1},
		First: []client.Condition{
			{Name: "box", Troubles: wire.TroubleNoReceiver | wire.TroubleTooOld | wire.TroubleFull},
		},
	}
	all := Diagnose(f)
	if len(all) != 1 || all[0].Subject != "no_receiver" || !strings.Contains(all[0].Evidence, "full") {
		t.Errorf("found %+v", all)
	}
}

// A worker whose heartbeats have stopped is no receiver, although its service runs.
func TestMissingReceiverWithLeasesMayBeFrozen(t *testing.T) {
	for leased := range uint64(2) {
		m := Mailbox{Condition: client.Condition{Ready: 2, Leased: leased}}
		m.Shown.RecordVersion = 1
		if found := Explain(&m); strings.Contains(found[0].Next, "frozen") != (leased > 0) {
			t.Errorf("with %d leases: %+v", leased, found)
		}
	}
}
