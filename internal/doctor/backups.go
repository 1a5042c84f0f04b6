package doctor

import "time"

// backupLate is what a backup may take beyond two periods of its schedule.
const backupLate = 10 * time.Minute

func (d *diagnosis) backups() {
	switch b := d.Status.Backups; {
	case b == nil:
	case b.Signer == "":
		d.add(noBackups, "", "backups are not set up").next("sealmq backup init")
	case b.Failure != "":
		d.add(backupFailing, "", "%s", b.Failure).next("sealmq backup status")
	case b.Newest.Time.IsZero():
		d.add(noBackups, "", "no backup was made yet").next("sealmq backup create")
	case b.Schedule.Every > 0 && d.Now.Sub(b.Newest.Time) > 2*b.Schedule.Every+backupLate:
		d.add(backupFailing, "", "the newest one is from %s", moment(b.Newest.Time.UnixMilli())).
			next("sealmq backup status")
	}
}
