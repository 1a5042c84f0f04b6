package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/durable"
)

// holdFile is the path of a file that keeps a node down until an operator removes it. It is empty without --hold-file.
type holdFile string

// check returns an error if the node must not start, or if the file's directory is missing.
func (h holdFile) check() error {
	if h == "" {
		return nil
	}
	_, err := os.Lstat(string(h))
	if err == nil {
		return &failure{
			exit: exitConflict, code: "on_hold", message: fmt.Sprintf("the node is on hold, because %q exists", h),
			hint: "read that file, repair the node, and remove the file. On Kubernetes, delete the pod first: " +
				"the next one waits in its init container",
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(filepath.Dir(string(h)))
	}
	if err != nil {
		return usage("--hold-file %s: %s", h, plainFileError(err))
	}
	return nil
}

// leaveAfter writes the file if the node has ended because its data cannot be used. Some of that only the other nodes
// can tell, so the next start might succeed while they are away.
func (h holdFile) leaveAfter(ended error) error {
	if h == "" || ended == nil {
		return nil
	}
	p := explain(ended)
	if p.exit != exitIntegrity {
		return nil
	}
	return durable.Replace(string(h), fmt.Appendf(nil, "%s\n%s\n", p.message, p.hint))
}
