#!/usr/bin/env bash
# Records the histories of a release. Usage: record.sh COMMIT
set -eu
here=$(cd "$(dirname "$0")" && pwd)
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
export RECORD_TO=$here/$1
mkdir "$RECORD_TO"
git -C "$here/../../../.." archive "$1" | tar -x -C "$tree"

cd "$tree/broker/machine"
# Tests run in the order of their files unless they are parallel, and TestCapture must be the last.
cp "$here"/record*_test.go .
cp "$here/capture_test.go" zz_capture_test.go
sed -i '/^\s*t\.Parallel()$/d' ./*_test.go
sed -i '/^func (b \*base) run(/a capture(b, entries, rules)' apply.go
go test -vet=off -c -o recorder

./recorder -test.run '^TestRecord$'
for name in OrderRandom RetentionAgainstItsModel PiecesAtRandom EveryMessageIsToldOnce SetTimeIsDeterministic \
  ReceiptsOfManyMessagesComeInSteps ReceiptsWaitForRoomForALimitedTime \
  TargetDecidesWhichFormOfAReceiptItTakes LateReceiptKeepsItsSessionHeader ImportedRetainedMessagesAreNeverReady \
  RetainedMessagesGiveWay RetentionFollowsItsSettings ReaderOfALogWithoutAConsumerLearnsWhatItMissed \
  IdleUploadsGiveWay DiscardUploads ImportDropsNothing PoisonBehindItsOrderingKey ExtensionFollowsItsSetting \
  OrderHasNoSilentGaps LeaseExpiryCanCountAsFailure ImportedDeadLetterStaysPassed \
  RetryLanesStarveNothing AGapOutlastsAnAckInAnyOrder OnlyTheOwnerRetakesDeliveredMessages \
  OnlyRetainedMessagesGiveWayToAQuota UploadAboveTheWholeQuotaIsDeleted ImportLeavesRetainedMessagesAlone \
  ReceiptsGetTheTTLOfTheirMailboxFromItsLevel LowerTTLDoesNotShortenRetention RetentionRecordsTheGapsOfDeadLetters \
  RestoreFeaturesNeedTheirLevel RenewalIsHeldFromItsLevelOn InvitationsEndWithTheirInviter \
  ExactnessNeedsItsLevel ReplayAfterARecoveryNeedsItsLevel PointsBeforeTheNewestBackupAreForgotten \
  LeaseGetsOneGraceForEachExtension LostLeaseCountsEveryAttempt OnlyItsLeaseTakesAReservedMessage \
  ReservationKeepsAStrictOrder OneFailureHoldsAKeyForABoundedTime OnlyUnseenDeadLettersAfterAGapAreSkipped \
  KeyThatWasStuckBeforeTheUpgradeResumes TicksSkipALongKeyInSteps ImportSkipsDeadLettersAgain \
  OneIsolatingReceiverHoldsSuspects ProlongChangesOnlyWaitingMessages \
  ComparisonAfterARecoveryNeedsItsLevel MaxLeased DeliveryRate OnlyNewLeasesUseTheRate TimeThatIsSetBackLeavesNoDebt \
  CrashBesideARetryLaneSparesNoMessage CrashDoesNotLengthenAHold RetryNowEndsOnlyTheDelaysOfReceivers \
  RetryNowFreesAKey RetryOrderAcrossTheRaise DeletionDoesNotDependOnEarlierWrites; do
  RECORD_AS=$name ./recorder -test.short -test.run "^Test($name|Capture)\$"
done
