package machine

// This file has the random commands for what feature level 7 has added.

import (
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// limitedCommands adds limits on deliveries, retries that take turns, and ended delays to outageCommands.
func (r *recorder) limitedCommands() []command {
	box := boxID(0)
	if _, err := r.mail.Lookup(box); err != nil {
		return r.outageCommands()
	}
	switch n := r.IntN(100); {
	case n < 4:
		return []command{&RetryNow{"ada", box, everyMessage}}
	case n < 8 && len(r.held) > 0:
		o := r.held[r.IntN(len(r.held))]
		first := []SeqRange{{o.Deliveries[0].Seq, 1}}
		return append(r.settle(o), &RetryNow{"ada", box, first})
	case n < 12:
		return []command{&MailboxSet{Principal: "ada", Mailbox: box, Settings: []storage.Setting{
			{Number: SettingMaxLeased, Value: r.Uint64N(2) * r.Uint64N(12)},
			{Number: SettingDeliveryRate, Value: r.Uint64N(2) * (500 + r.Uint64N(100_000)>>r.IntN(6))},
			{Number: SettingRetryOrder, Value: r.Uint64N(2) * RetryOrderTurns},
		}}}
	}
	return r.outageCommands()
}

func (r *recorder) level7ControlCommand(c *Control) command {
	row := storage.Backups{
		Version: c.Backups().Version + 1, Destination: "/b", Newest: storage.Backup{Number: r.Uint64N(4)},
		StartedMillis: r.log.now, AskedRateBytes: r.Int64N(2) << 20,
	}
	switch r.IntN(8) {
	case 0:
		row.Drill = storage.BackupDrill{AtMillis: r.log.now, Backup: 2, Failed: r.IntN(2) == 0}
	case 1:
		row.Comparison = storage.BackupComparison{Due: true, From: 7, Failure: "failed"[:r.IntN(2)*6]}
	case 2:
		row.Newer = []storage.NewerBackup{{Number: 3, Run: id16(4), Groups: 2}}
	case 3:
		row.Origin = storage.BackupOrigin{Incarnation: 1, PointMillis: testNow, Exact: r.IntN(2) == 0}
	case 4:
		row.Run = storage.BackupRun{Point: id16(5), Node: "n1", RateBytes: 9}
	default:
		return &Audit{Act: audit.Act{Kind: audit.Recover}}
	}
	return &BackupsPut{id32(1), row}
}
