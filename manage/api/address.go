package api

import (
	"net/netip"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
)

// AddressList is the result of "address ls".
type AddressList struct {
	Kind   string        `json:"kind"`
	Items  []AddressItem `json:"items"`
	Source netip.Addr    `json:"source"` // the address from which the cluster sees this command
}

// AddressItem is one address rule.
type AddressItem struct {
	Name   string         `json:"name"`
	Ranges []netip.Prefix `json:"ranges"`
	By     string         `json:"by"`
	At     Time           `json:"at"`
}

// AddressesOf describes address rules. The result is never nil.
func AddressesOf(rules []admin.AddressRule) []AddressItem {
	items := []AddressItem{}
	for _, r := range rules {
		items = append(items, AddressItem{r.Subject, r.Ranges, r.By, Time(r.At)})
	}
	return items
}

func joinRanges(ranges []netip.Prefix) string {
	texts := make([]string, len(ranges))
	for i, p := range ranges {
		texts[i] = p.String()
	}
	return strings.Join(texts, ", ")
}

func renderAddressTable(p *Page, items []AddressItem) {
	Tabulate(p, items, "NAME, RANGES, CHANGED BY, AT", func(a AddressItem) []string {
		return []string{a.Name, joinRanges(a.Ranges), a.By, a.At.String()}
	})
}

func (d AddressList) Render(p *Page) {
	renderAddressTable(p, d.Items)
	p.Line("the cluster sees you at %s", d.Source)
}

// AddressRule is the result of "address add" and "address rm".
type AddressRule struct {
	Kind   string         `json:"kind"`
	Name   string         `json:"name"`
	Ranges []netip.Prefix `json:"ranges"` // empty if the rule is removed
}

func (d AddressRule) Render(p *Page) {
	if len(d.Ranges) == 0 {
		p.Line("%s has no address rule of its own", d.Name)
	} else {
		p.Line("%s can connect only from %s", d.Name, joinRanges(d.Ranges))
	}
}
