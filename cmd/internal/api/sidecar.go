package api

// Sidecar describes a sidecar that is listening. It never contains the token.
type Sidecar struct {
	Kind      string `json:"kind"`
	URL       string `json:"url"`
	ProbeURL  string `json:"probe_url,omitempty"` // of --probe-listen
	Identity  string `json:"identity"`            // also the access key ID for SQS
	TokenFile string `json:"token_file"`
}

func (d Sidecar) render(p *page) {
	rows := [][]string{{"url", d.URL}, {"identity", d.Identity}, {"token", "in " + d.TokenFile}}
	if d.ProbeURL != "" {
		rows = append(rows, []string{"probes", d.ProbeURL})
	}
	p.table(nil, rows)
}
