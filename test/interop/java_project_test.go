package interop

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const javaPage = "docs/start/java.md"

// javaProject is the directory of a reader of the Java page, with the page's cluster, services and queues.
type javaProject struct{ *terminal }

// startJavaProject follows the page up to its first file.
func startJavaProject(t *testing.T) javaProject {
	t.Helper()
	if *javaDir == "" {
		t.Skip("make test-java runs this test")
	}
	t.Parallel()
	dir := t.TempDir()
	j := javaProject{&terminal{dir: dir, env: []string{
		"HOME=" + dir, "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx512m",
		// Older SDKs do not read AWS_ENDPOINT_URL. This leads them to the same trap, if SQS has no endpoint of its own.
		"SPRING_CLOUD_AWS_ENDPOINT=" + os.Getenv("AWS_ENDPOINT_URL"),
	}}}
	create, serve, _ := strings.Cut(block(t, javaPage, "sh", "sealmq init"), "\n")
	j.prints(t, "sh", create+" --port 0")
	j.start(t, "sh", "exec "+serve).await(t, "ready ")
	j.prints(t, "sh", block(t, javaPage, "sh", "service add"))
	return j
}

func (j javaProject) write(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(j.dir, name)
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

func readJavaFile(t *testing.T, name string) string { return readSavedFile(t, javaPage, name) }

// operate runs sealmq as the operator, and returns its output.
func (j javaProject) operate(t *testing.T, arguments string) string {
	t.Helper()
	return j.start(t, "sh", "sealmq --context cluster/context.toml "+arguments).wait(t)
}

type mailboxCounts struct{ Ready, Behind, Leased, Delayed, Dead int }

func (j javaProject) count(t *testing.T, mailbox string) (counts mailboxCounts) {
	t.Helper()
	check(t, json.Unmarshal([]byte(j.operate(t, "-o json mailbox show "+mailbox)), &counts))
	return counts
}

func (j javaProject) awaitEmpty(t *testing.T, mailbox string) {
	t.Helper()
	eventually(t, mailbox+" is empty", func() bool { return j.count(t, mailbox) == mailboxCounts{} })
}
