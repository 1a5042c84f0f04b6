package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// otherServices prints what a client of S3 would use. It makes no request.
const otherServices = `import boto3
print(boto3.client("s3").meta.endpoint_url, boto3.Session().get_credentials().access_key)`

// followMigration follows the guide for SQS, in which the sidecar runs an unchanged Celery application.
func followMigration(t *testing.T, term terminal) {
	const page = "docs/guides/migrating.md"
	term.env = slices.Concat(term.env, amazonCredentials, []string{"OTHER_SERVICES=" + otherServices})
	term.prints(t, "sh", block(t, page, "sh", "service add"))
	check(t, os.WriteFile(filepath.Join(term.dir, "tasks.py"), []byte(block(t, page, "python", "Celery(")), 0o600))

	for _, program := range []string{"python3 python/switch_queue.py", "node node/switch-queue.js"} {
		program = strings.Replace(program, " ", " "+filepath.Join(repository, "test/interop")+"/", 1)
		for _, step := range [][2]string{{"billing", "create"}, {"shop", "send"}, {"billing", "receive"}} {
			command := fmt.Sprintf(`sealmq --context %s.creds sidecar -- sh -c '%s %s 2>&1'`, step[0], program, step[1])
			equal(t, "the complaints of "+command, term.start(t, "sh", command).wait(t), "")
		}
	}

	consume, produce, _ := strings.Cut(block(t, page, "sh", "sidecar -- celery"), "\n")
	worker := term.start(t, "sh", "exec "+consume+" --concurrency 1 --loglevel INFO")
	worker.await(t, `celery@\S+ ready`)
	term.prints(t, "sh", produce)
	worker.await(t, "billed order 17")
	check(t, worker.cmd.Process.Signal(syscall.SIGTERM))
	if printed := worker.wait(t) + worker.stderr.String(); strings.Count(printed, "Warm shutdown") != 1 ||
		strings.Contains(printed, "ERROR") || strings.Contains(printed, "Traceback") {
		t.Errorf("the worker has not stopped in order:\n%s", printed)
	}
	drained(t, "invoices")

	const asShop = "sealmq --context shop.creds sidecar -- "
	key := strings.TrimSpace(term.start(t, "sh", "printenv AWS_ACCESS_KEY_ID").wait(t))
	term.prints(t, "sh", asShop+`python3 -c "$OTHER_SERVICES"`, os.Getenv("AWS_ENDPOINT_URL")+" "+key+"\n")
	term.prints(t, "sh", asShop+"node "+filepath.Join(repository, "test/interop/node/queue-urls.js"))
	term.prints(t, "sh", block(t, page, "sh", "--context shop.creds send"))
}
