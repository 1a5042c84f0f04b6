package doctor

import (
	"strings"
	"time"
)

const (
	// blockNews is for how long a block is worth telling, and scrapeNews the same for a look at the metrics.
	blockNews  = 7 * 24 * time.Hour
	scrapeNews = 10 * time.Minute
)

// checkRecentBlocks reports the principals that were blocked recently, and the nodes whose metrics were recently read
// with an operator's certificate.
func (d *diagnosis) checkRecentBlocks() {
	for _, b := range d.Blocks {
		effect := "a newer certificate with this name keeps all of its permissions"
		if strings.HasPrefix(b.Principal, "person/") {
			effect = "the person cannot sign in while the block lasts"
		}
		if d.Now.Sub(b.At) < blockNews {
			d.add(principalBlocked, b.Principal, "blocked by %s at %s; %s", b.By, formatTime(b.At.UnixMilli()), effect).
				advise("review its actions: sealmq audit ls --by %s", b.Principal)
		}
	}
	for _, n := range d.nodesWithInfo() {
		if at := n.Info.ScrapedMillis; d.Now.Sub(time.UnixMilli(at)) < scrapeNews {
			d.add(scraperIsOperator, n.Node, "the metrics were read with an operator's certificate at %s",
				formatTime(at)).
				advise("this ends 10 minutes after Prometheus has switched to a certificate that can only read " +
					"metrics. To create one: sealmq id new prometheus --monitor")
		}
	}
}
