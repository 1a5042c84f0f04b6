package local

import "context"

// A Child is a process that runs beside a cluster, such as a sidecar. Like a node, it ends with this process.
type Child struct{ p *process }

// StartChild starts a program, and waits until the first line of its standard output begins with readyPrefix. It
// returns that line. Standard error is appended to logFile.
func StartChild(ctx context.Context, binary string, arguments []string, logFile, readyPrefix string,
) (c *Child, line string, err error) {
	p, err := spawn(binary, arguments, logFile, readyPrefix)
	if err != nil {
		return nil, "", err
	}
	if err := p.waitReady(ctx); err != nil {
		p.kill()
		return nil, "", err
	}
	return &Child{p}, p.readyLine, nil
}

// PID returns the process ID.
func (c *Child) PID() int { return c.p.pid() }

// Kill ends the process at once, and waits for that.
func (c *Child) Kill() { c.p.kill() }
