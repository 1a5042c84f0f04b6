package machine

import (
	"testing"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

// Nodes of different releases apply the same log, so a different limit needs a new constant and a new level.
func TestReleasedLimitsAreFrozen(t *testing.T) {
	for _, limit := range []struct {
		name          string
		got, released int64
	}{
		{"DefaultLeaseMillis", DefaultLeaseMillis, 30_000},
		{"MinLeaseMillis", MinLeaseMillis, 1_000},
		{"MaxLeaseMillis", MaxLeaseMillis, 43_200_000},
		{"MinDelayMillis", MinDelayMillis, 100},
		{"MaxDelayMillis", MaxDelayMillis, 43_200_000},
		{"MaxFailures", MaxFailures, 20},
		{"MaxFailureLimit", MaxFailureLimit, 1_000_000},
		{"MaxInFlight", MaxInFlight, 120_000},
		{"MaxResident", MaxResident, 10_000},
		{"MaxPassedOver", MaxPassedOver, 15},
		{"MaxLimit", MaxLimit, 9_007_199_254_740_991},
		{"MaxDropped", MaxDropped, 65_536},
		{"UploadIdleMillis", UploadIdleMillis, 300_000},
		{"MaxSendItems", MaxSendItems, 65_536},
		{"MaxSendSessions", MaxSendSessions, 255},
		{"MaxSessionHeaderBytes", MaxSessionHeaderBytes, 16_384},
		{"MaxKeyRecordBytes", MaxKeyRecordBytes, 65_536},
		{"MaxKeyringBytes", MaxKeyringBytes, 32_768},
		{"MaxLabelsBytes", MaxLabelsBytes, 32_768},
		{"MaxCreateItems", MaxCreateItems, 4_096},
		{"MaxPatternBytes", MaxPatternBytes, 255},
		{"MaxCounter", MaxCounter, 9_223_372_036_854_775_807},
		{"MaxLeftBehind", MaxLeftBehind, 4_096},
		{"MaxRangeMessages", MaxRangeMessages, 65_536},
		{"MaxPurgeQueued", MaxPurgeQueued, 16_384},
		{"MaxPurgeParked", MaxPurgeParked, 2_048},
		{"MaxGrants", MaxGrants, 65_536},
		{"MaxBlocks", MaxBlocks, 65_536},
		{"MaxRevocations", MaxRevocations, 262_144},
		{"MaxAddressRules", MaxAddressRules, 4_096},
		{"MaxQuotas", MaxQuotas, 4_096},
		{"MaxPeople", MaxPeople, 65_536},
		{"MaxCertificates", MaxCertificates, 65_536},
		{"MaxCertificatesSeen", MaxCertificatesSeen, 49_152},
		{"MaxCertificateBytes", MaxCertificateBytes, 4_096},
		{"MaxStatementItems", MaxStatementItems, 4_096},
		{"MaxStatementBytes", MaxStatementBytes, 768},
		{"MaxSessionMinutes", MaxSessionMinutes, 3_840},
		{"MaxCountedMinutes", MaxCountedMinutes, 60},
		{"MaxSessionMillis", MaxSessionMillis, 86_700_000},
		{"MaxTimeToLiveMillis", MaxTimeToLiveMillis, 1_209_600_000},
		{"MaxLongTTLMillis", MaxLongTTLMillis, 34_560_000_000},
		{"MaxDedupMillis", MaxDedupMillis, 604_800_000},
		{"MaxWaitingEpochs", MaxWaitingEpochs, 64},
		{"MaxRetainingEpochs", MaxRetainingEpochs, 128},
		{"MaxProducerRuns", MaxProducerRuns, 4_096},
		{"TickMessages", TickMessages, 4_096},
		{"GraceMillis", GraceMillis, 20_000},
		{"ReservationMillis", ReservationMillis, 2_000},
		{"MaxReserved", MaxReserved, 256},
		{"MaxProlongItems", MaxProlongItems, 2_048},
		{"schema.MaxDeliveriesPerHour", schema.MaxDeliveriesPerHour, 3_600_000_000},
		{"PointMillis", PointMillis, 3_456_000_000},
		{"burstNanos", burstNanos, 100_000_000},
		{"storage.NewerBackups", storage.NewerBackups, 16},
		{"pointStepMillis", pointStepMillis, 600_000},
		{"clockSlackMillis", clockSlackMillis, 300_000},
		{"dedupWindowMillis", dedupWindowMillis, 600_000},
		{"dedupIDMillis", dedupIDMillis, 300_000},
		{"repeatMillis", repeatMillis, 300_000},
		{"leaseReserve", leaseReserve, 1_000},
		{"mainLaneAttempts", mainLaneAttempts, 3},
		{"retryEvery", retryEvery, 10},
		{"chosenOldest", chosenOldest, 2},
		{"maxSidelined", maxSidelined, 1_024},
		{"storage.MaxOpenKeys", storage.MaxOpenKeys, 128},
	} {
		if limit.got != limit.released {
			t.Errorf("%s is %d, but was released as %d", limit.name, limit.got, limit.released)
		}
	}
}

func TestSettingsHaveSupportedLevels(t *testing.T) {
	for _, s := range schema.Settings {
		if _, highest := s.Bounds(); s.Level < levelSettings || s.LevelFor(highest) > Level {
			t.Errorf("the level of %s must be from %d to %d", s.Name, levelSettings, Level)
		}
	}
}
