package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func TestReceiptsGetTheTTLOfTheirMailboxFromItsLevel(t *testing.T) {
	const ttl = 200 * dayMillis
	for level, want := range map[uint8]int64{levelAdmission - 1: MaxTimeToLiveMillis, levelAdmission: ttl} {
		p := &postOffice{t: t, m: newMail(t), log: testLog{now: testNow}}
		p.run(&Raise{level})
		long := setOne(0, SettingLife, ttl)
		long.SignedTTL = []byte("signed")
		mustEqual(t, "setting the TTL", p.run(createBox(0), setOne(0, SettingOpens, OpensReceipts), long).Code, CodeOK)
		p.run(p.send(0, 0, 1, 60), leaseOfAll(0, 1, 1), &Ack{"ada", boxID(0), leaseID(1), everyMessage})
		p.run(p.put(0, 1))
		receipt, err := written(t, p.m).Find(1, 2, storage.Retention{})
		mustEqual(t, "reading the receipt", err, nil)
		mustEqual(t, "its days", (int64(receipt.NotAfterMinutes)*minuteMillis-testNow)/dayMillis, want/dayMillis)
	}
}
