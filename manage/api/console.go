package api

// Console has a link to a running console.
type Console struct {
	Kind      string `json:"kind"`
	Principal string `json:"principal"`
	Link      string `json:"link"` // it works once

	Again bool `json:"-"` // the previous link has been used
}

func (d Console) Render(p *Page) {
	if d.Again {
		p.Line("A browser has opened the console. For another browser:")
	} else {
		p.Line("The console acts as %s. Open this link, which works once:", d.Principal)
	}
	p.Line("  %s", d.Link)
}
