package api

import "strings"

// Sidecar describes a sidecar that is listening. It never contains the token.
type Sidecar struct {
	Kind      string `json:"kind"`
	URL       string `json:"url"`
	ProbeURL  string `json:"probe_url,omitempty"` // of --probe-listen
	Identity  string `json:"identity"`            // also the access key ID for SQS
	TokenFile string `json:"token_file"`          // empty without --token-file
}

func (d Sidecar) Render(p *Page) {
	rows := [][]string{{"url", d.URL}, {"identity", d.Identity}}
	if d.TokenFile != "" {
		rows = append(rows, []string{"token", "in " + d.TokenFile})
	}
	if d.ProbeURL != "" {
		rows = append(rows, []string{"probes", d.ProbeURL})
	}
	p.Table(nil, rows)
}

// DevSidecar describes the sidecar of "sealmq dev --sidecar", and how to use it. It never contains the token.
type DevSidecar struct {
	URL       string   `json:"url"`
	Identity  string   `json:"identity"`
	TokenFile string   `json:"token_file"`
	Mailbox   string   `json:"mailbox"`
	QueueURL  string   `json:"queue_url"` // of Mailbox, for SQS
	Curl      []string `json:"curl"`      // shell commands that send and receive a message
	Boto3     []string `json:"boto3"`     // lines of Python that do the same
	Export    string   `json:"export"`    // a shell command that leads unchanged SQS applications to the sidecar
}

// Render does not indent the lines, because Python would refuse them when they are pasted.
func (d *DevSidecar) Render(p *Page) {
	p.Line("\nSend and receive with curl:\n%s", strings.Join(d.Curl, "\n"))
	p.Line("\nOr in Python, with Amazon's SDK for SQS:\n%s", strings.Join(d.Boto3, "\n"))
	p.Line("\nOr for an SQS application that keeps its AWS credentials:\n%s", d.Export)
}
