package tree

import (
	"path/filepath"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// Developer is the service that commands act as in a development cluster. It may own every mailbox.
const Developer = "you"

// developmentFile marks the directory of a development cluster. It is not among the CAs, so no copy of those has it.
const developmentFile = ".sealmq-dev"

// MarkDevelopment records that "sealmq dev" runs the cluster in a directory.
func MarkDevelopment(dir string) error {
	const text = "sealmq dev runs this cluster, so commands omit some warnings that concern production.\n"
	return durable.Replace(filepath.Join(dir, developmentFile), []byte(text))
}

// IsDevelopment reports whether the CAs in a directory are those of a development cluster.
func IsDevelopment(ca string) bool {
	_, err := files.Stat(filepath.Join(ca, "..", developmentFile))
	return err == nil
}
