package wire

import "github.com/sealmq/sealmq/internal/codec"

// RestartStep says how far a [NodeRestart] goes.
type RestartStep uint8

// The steps. Each includes those before it.
const (
	RestartLook     RestartStep = 0 // does the node have a full copy, and reach the others?
	RestartRehearse RestartStep = 1 // would the program that is installed now start?
	RestartNow      RestartStep = 2 // restart, if all other nodes have full copies
)

// NodeRestart asks the node that gets it to restart, or whether it could.
type NodeRestart struct {
	Step RestartStep
	// Start is that of an earlier reply. [RestartNow] is only a look once the node has another, so it may be repeated.
	Start   [16]byte
	Options Options
}

// Type returns TypeNodeRestart.
func (m *NodeRestart) Type() Type { return TypeNodeRestart }

// Append appends the payload.
func (m *NodeRestart) Append(dst []byte) []byte {
	return appendOptions(append(append(dst, byte(m.Step)), m.Start[:]...), m.Options)
}

// Decode decodes a payload.
func (m *NodeRestart) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Step, m.Start = RestartStep(readNumber(&r, "step", 0, uint64(RestartNow))), r.Array16()
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeNodeRestart)
}

// NodeRestartReply says that nothing stands against the step that was asked for.
type NodeRestartReply struct {
	Start     [16]byte // drawn at each start of the node
	Running   string   // the version that it runs
	Installed string   // the one that it would run next; empty after a look
	Options   Options
}

// Type returns TypeNodeRestartReply.
func (m *NodeRestartReply) Type() Type { return TypeNodeRestartReply }

// Append appends the payload.
func (m *NodeRestartReply) Append(dst []byte) []byte {
	return appendOptions(appendString(appendString(append(dst, m.Start[:]...), m.Running), m.Installed), m.Options)
}

// Decode decodes a payload.
func (m *NodeRestartReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Start, m.Running, m.Installed = r.Array16(), readText(&r, "running"), readText(&r, "installed")
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeNodeRestartReply)
}
