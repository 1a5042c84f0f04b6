package prove

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
)

// subscribers are the mailboxes of the topic billing.news.*.
var subscribers = []string{"billing.news.older", "billing.news.newer"}

// exchangeOnTopic publishes with each program, and then several times in a row with one client of today, whose later
// copies leave before their listings. Each program must receive all of them once from one of the subscribers.
func exchangeOnTopic(older, newer *cluster, nodes string) {
	t := newer.t
	t.Helper()
	var want []string
	newText := func() string {
		text := strings.ReplaceAll(fmt.Sprint(nodes, " ", len(want)), " ", "-")
		want = append(want, base64.StdEncoding.EncodeToString([]byte(text)))
		return text
	}
	for _, from := range []*cluster{older, newer} {
		from.command("--as shop publish billing.news.* " + newText())
	}
	publisher := newer.connect("shop")
	defer publisher.Close()
	for range 4 {
		published, err := publisher.Publish(t.Context(), "billing.news.*", []byte(newText()))
		if must(t, err); len(published.Recipients) != len(subscribers) {
			t.Errorf("%s: a publish has the recipients %v", nodes, published.Recipients)
		}
	}
	for i, to := range []*cluster{newer, older} { // Each receives from the mailbox that the other has made.
		var got []string
		for _, m := range to.command("--as billing recv --max 100 " + subscribers[i]) {
			got = append(got, fmt.Sprint(m.(map[string]any)["body"]))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %s has %v, want %v", nodes, subscribers[i], got, want)
		}
		shown("published copies between a release and today", len(got))
	}
}
