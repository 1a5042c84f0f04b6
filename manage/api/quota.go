package api

import (
	"fmt"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
)

// QuotaList is the result of the "quota" commands.
type QuotaList struct {
	Kind         string  `json:"kind"`
	DefaultBytes uint64  `json:"default_bytes"` // 0 if there is no default quota
	Items        []Quota `json:"items"`
}

// Quota is the storage that an owner uses, and its limit.
type Quota struct {
	Owner      string `json:"owner"`
	UsedBytes  uint64 `json:"used_bytes"`
	QuotaBytes uint64 `json:"quota_bytes"` // 0 if no quota applies
	Default    bool   `json:"default"`     // the default quota applies
	Full       bool   `json:"full"`        // sends are refused
}

// QuotasOf describes the usage of owners.
func QuotasOf(all []admin.Usage, byDefault uint64) QuotaList {
	d := QuotaList{Kind: "QuotaList", DefaultBytes: byDefault, Items: []Quota{}}
	for _, u := range all {
		d.Items = append(d.Items, Quota{u.Owner, u.Bytes, u.Quota, u.Default, u.Quota > 0 && u.Bytes >= u.Quota})
	}
	return d
}

func (d QuotaList) Render(p *Page) {
	Tabulate(p, d.Items, "OWNER, USED, QUOTA, STATE", func(q Quota) []string {
		row := []string{q.Owner, human.Bytes(int64(q.UsedBytes)), "none", "-"}
		if q.QuotaBytes > 0 {
			row[2], row[3] = human.Bytes(int64(q.QuotaBytes)), fmt.Sprintf("%d%%", q.UsedBytes*100/q.QuotaBytes)
		}
		if q.Default {
			row[2] += " (default)"
		}
		if q.Full {
			row[3] = "full: sends are refused"
		}
		return row
	})
	if d.DefaultBytes > 0 {
		p.Line("the default quota is %s", human.Bytes(int64(d.DefaultBytes)))
	}
}
