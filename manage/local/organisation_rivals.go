package local

import (
	"time"

	"github.com/sealmq/sealmq/internal/org"
)

// WarnOfRival says if the register lets another name own some mailboxes of a title.
func (o *Organisation) WarnOfRival(subject, resource string, say func(format string, args ...any)) {
	title := &org.Statement{Kind: org.Title, Subject: subject, Resource: resource}
	all, _ := o.readAll(signedTitles) // Renewals report a damaged file.
	for _, other := range all {
		if time.Now().Before(other.Until) && other.Rivals(title) && !o.IsDeveloperTitle(other) {
			say("warning: the title of %s for %s overlaps that of %s for %s. For a sender without pins, a node can "+
				"choose which of them reads such a mailbox", subject, resource, other.Subject, other.Resource)
			return
		}
	}
}
