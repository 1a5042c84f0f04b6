package api

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Labels is the result of "mailbox label".
type Labels struct {
	Kind    string            `json:"kind"`
	Mailbox string            `json:"mailbox"`
	Labels  map[string]string `json:"labels"`
	// Digest is set only if the labels were not verified. The option --adopt takes it.
	Digest string `json:"digest,omitempty"`
}

func (d Labels) Render(p *Page) {
	renderLabels(p, "", d.Labels)
	if d.Digest != "" {
		p.Line("these labels are not verified. If they are correct, the owner can sign them: "+
			"sealmq mailbox label %s --adopt %s", d.Mailbox, d.Digest)
	}
}

// renderLabels writes one line for each label. It quotes text that could be mistaken for other labels.
func renderLabels(p *Page, prefix string, labels map[string]string) {
	quote := func(text, special string) string {
		if strings.ContainsAny(text, special) || strings.HasPrefix(text, `"`) ||
			strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
			return strconv.Quote(text)
		}
		return text
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		p.Line("%s%s=%s", prefix, quote(key, "= "), quote(labels[key], ""))
	}
}
