package api

import "github.com/sealmq/sealmq/internal/sys/shell"

// Login is the result of "sealmq login".
type Login struct {
	Kind      string `json:"kind"`
	Principal string `json:"principal"`
	Role      string `json:"role"`
	Until     Time   `json:"until"`
	Context   string `json:"context"`
	Default   bool   `json:"default"` // commands use the context without being told
}

func (d Login) Render(p *Page) {
	p.Line("signed in as %s (%s) until %s", d.Principal, d.Role, d.Until)
	if !d.Default {
		p.Line("commands still use another context. To use this one: export SEALMQ_CONTEXT=%s", shell.Quote(d.Context))
	}
}
