package backups

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup/exactness"
)

// RegisterMetrics registers the gauges about backups. All but destination_usable have the same value on every node.
func (b *Service) RegisterMetrics(register func(name, help string, value func() float64)) {
	gauge := func(name, help string, value func(*machine.Backups) int64) {
		register("backup_"+name, help, func() float64 { return float64(value(b.node.Control().Backups())) })
	}
	gauge("age_seconds", "Age of the newest backup. The value is several decades if there is no backup.",
		func(s *machine.Backups) int64 { return (b.node.NowMillis() - s.Newest.TimeMillis) / 1000 })
	gauge("verified_age_seconds", "Age of the newest verified backup. The value is several decades if there is none.",
		func(s *machine.Backups) int64 { return (b.node.NowMillis() - s.VerifiedMillis) / 1000 })
	gauge("every_seconds", "Interval between scheduled backups, or 0 if there is no schedule.",
		func(*machine.Backups) int64 { return b.Status().EveryMillis / 1000 })
	gauge("number", "Number of the newest backup. This is the first part of the backup head.",
		func(s *machine.Backups) int64 { return int64(s.Newest.Number) })
	gauge("ledger_shipped",
		"Number of ledger entries written to the destination. This is the second part of the backup head.",
		func(s *machine.Backups) int64 { return int64(s.LedgerShipped) })
	gauge("ledger_entries", "Number of ledger entries in the cluster.",
		func(s *machine.Backups) int64 { return int64(s.Ledger.Entries) })
	gauge("ledger_unapplied", "1 while a recovered cluster has not applied the ledger at the destination, otherwise 0.",
		func(s *machine.Backups) int64 {
			if s.Replay.Due {
				return 1
			}
			return 0
		})
	gauge("lost_messages", "Number of messages missing from the newest backup because no node could read them.",
		func(s *machine.Backups) int64 { return s.Newest.Lost })
	gauge("exact", "1 if the newest backup shows all groups at one instant, otherwise 0.",
		func(s *machine.Backups) int64 {
			if s.Newest.Exactness == exactness.Exact {
				return 1
			}
			return 0
		})
	gauge("damaged_objects", "Number of damaged or missing files at the destination that have not been replaced yet.",
		func(s *machine.Backups) int64 { return int64(s.Damage.Objects) })
	gauge("damage_found_timestamp_seconds",
		"Time at which damage was last found, in Unix seconds. Reset to 0 when an intact backup is verified.",
		func(s *machine.Backups) int64 { return s.Damage.FoundMillis / 1000 })
	gauge("drill_failed", "1 if the newest restore drill has failed, otherwise 0.",
		func(s *machine.Backups) int64 {
			if s.Drill.Failed {
				return 1
			}
			return 0
		})
	gauge("destination_usable", "0 if this node's last check of the destination failed, otherwise 1.",
		func(s *machine.Backups) int64 {
			if b.checker.ownResult(s.Destination).fails() {
				return 0
			}
			return 1
		})
}
