package wire

import "github.com/sealmq/sealmq/internal/codec"

// nodeOmitted is the number of an option of NodeInfo.
const nodeOmitted = 20

// SetOmitted sets the names of the settings that the node has, and whose values no backup carries.
func (m *NodeInfo) SetOmitted(names []string) {
	m.Options = m.Options.Set(nodeOmitted, appendTexts(nil, names))
}

// Omitted returns what SetOmitted has set.
func (m *NodeInfo) Omitted() (names []string) {
	if !readOption(m.Options, nodeOmitted, func(r *codec.Reader) { names = readTexts(r, "omitted", TextBytes) }) {
		return nil
	}
	return names
}
