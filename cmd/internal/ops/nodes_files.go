package ops

import (
	"path/filepath"

	"github.com/sealmq/sealmq/client"
)

// editContext changes the nodes in the operator's context. A failure is only reported, because clients find the nodes
// through each other.
func (c *NodeChange) editContext(edit func(nodes map[string]string)) {
	path, err := filepath.EvalSymlinks(c.Context)
	var file *client.Context
	if err == nil {
		file, err = client.LoadContext(path)
	}
	if err == nil {
		edit(file.Nodes)
		err = file.Save(path)
	}
	if err != nil {
		c.Say("warning: cannot update the nodes in %s: %v", c.Context, err)
	}
}
