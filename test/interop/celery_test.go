package interop

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// celeryMessage is a task in version 2 of Celery's protocol. Over SQS, it travels as JSON in base64.
type celeryMessage struct {
	Body            []byte         `json:"body"` // JSON: the arguments, the keyword arguments and the rest of a chain
	ContentType     string         `json:"content-type"`
	ContentEncoding string         `json:"content-encoding"`
	Headers         map[string]any `json:"headers"`
	Properties      map[string]any `json:"properties"`
}

// TestCelery runs the tasks of python/tasks.py. The producer is a different identity from the worker, and may only
// send. The Go client adds a task of its own, and receives the results of all tasks.
func TestCelery(t *testing.T) {
	t.Parallel()
	_, err := shared.native.CreateMailbox(patient(t), "tasks.results")
	check(t, err)
	workerSidecar := startSidecar(t, "celery-worker", []grant{{"manage,send", "tasks.>"}}, "--sqs-prefix", "tasks.")
	producerSidecar := startSidecar(t, "celery-producer", []grant{{"send", "tasks.>"}}, "--sqs-prefix", "tasks.")
	worker := workerSidecar.run(t, "python3", "-m", "celery", "--workdir", "python", "--app", "tasks", "worker",
		"--concurrency", "1", "--queues", "celery,ordered.fifo", "--loglevel", "INFO")
	worker.await(t, `celery@\S+ ready`)
	producerSidecar.run(t, "python3", "python/tasks.py").wait(t)

	ctx := worker.context(t)
	task, err := json.Marshal(celeryMessage{
		Body: []byte(`[["from Go"], {}, {}]`), ContentType: "application/json", ContentEncoding: "utf-8",
		Headers: map[string]any{"task": "echo", "id": "3f2c1d1e-5b0a-4c57-9d43-0c8f4e6a7b21"},
		Properties: map[string]any{
			"body_encoding": "base64", "delivery_info": map[string]any{"exchange": "", "routing_key": "celery"},
		},
	})
	check(t, err)
	_, err = shared.native.Send(ctx, "tasks.celery", base64.StdEncoding.AppendEncode(nil, task))
	check(t, err)

	wantSteps := []string{"step 0", "step 1", "step 2", "step 3", "step 4"}
	wantOthers := []string{"42", greeting, "from Go", "succeeded after 2 retries"}
	var steps, others []string
	for range len(wantSteps) + len(wantOthers) {
		m := receive(ctx, t, "tasks.results")
		equal(t, "the sender", m.Sender, "celery-worker")
		if result := firstArgument(t, m.Body); strings.HasPrefix(result, "step") {
			steps = append(steps, result)
		} else {
			others = append(others, result)
		}
		check(t, m.Ack(ctx))
	}
	slices.Sort(others)
	equal(t, "the results of the standard queue", fmt.Sprint(others), fmt.Sprint(wantOthers))
	equal(t, "the results of the FIFO queue", fmt.Sprint(steps), fmt.Sprint(wantSteps))
	drained(t, "tasks.celery")
	drained(t, "tasks.ordered.fifo")

	check(t, worker.cmd.Process.Signal(syscall.SIGTERM))
	worker.wait(t)
	if log := worker.stderr.String(); strings.Contains(log, "ERROR") || strings.Contains(log, "Traceback") {
		t.Error("the worker has logged an error")
	}
}

// firstArgument returns the first argument of a task that Celery has sent.
func firstArgument(t *testing.T, body []byte) string {
	t.Helper()
	decoded, err := base64.StdEncoding.AppendDecode(nil, body)
	check(t, err)
	var m celeryMessage
	check(t, json.Unmarshal(decoded, &m))
	var arguments []any
	check(t, json.Unmarshal(m.Body, &[]any{&arguments}))
	return fmt.Sprint(arguments[0])
}
