package rest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"runtime"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/route"
)

const (
	linesMediaType = "application/x-ndjson"
	maxConcurrency = 1000
	maxResultBytes = 1 << 20
	// lastLinesWithin is how long an application has to read the rest of a stream whose worker has ended.
	lastLinesWithin = 10 * time.Second
	// heartbeatEvery keeps a proxy from closing the stream of a worker that is idle or has a long job.
	heartbeatEvery = 10 * time.Second
)

var timeLimitType = &route.Type{Kind: route.String, Min: 1, Max: 32, Parse: func(text string) (int64, error) {
	limit, err := parse.TimeLimit(text)
	if err != nil {
		return 0, errors.New("must be a duration of at least 1ms with its unit, or none")
	}
	return int64(limit), nil
}}

var workParams = fields(
	optional("concurrency", integer(1, maxConcurrency), "How many jobs run at a time. The default is 1."),
	optional("lease", leaseField.Type, "The length of each lease, from 1s to 12h. The sidecar extends it while the "+
		"job runs. The default is the mailbox's lease setting."),
	optional("time_limit", timeLimitType, "How long a job may take, such as 5m. It is then cancelled, and fails "+
		"unless its verdict is done, not_now or never_again. If it has no result after the grace period, it fails, "+
		"and the worker ends with the error timeout. The default is none."),
	optional("grace", duration(0, client.MaxLease), "How long running jobs may take after a stop, or after their "+
		"time limit. The default is 20s."),
	optional("per_key", integer(1, 1024), "How many messages of one ordering key the worker may prefetch. They still "+
		"run one after another. With 1, a crash repeats only the last job of a key."),
	expiredParam,
)

var workerParam = required("worker", text(64, nil), "The ID from the first line of the worker's stream.")

var jobResultType = &route.Type{Kind: route.Object, Name: "JobResult", Fields: fields(
	required("handle", handleType, "The handle of the job's message."),
	required("verdict", route.Enum("done", "failed", "not_now", "never_again", "interrupted"),
		"done acknowledges the message. failed counts a failure, and retries it after the mailbox's backoff. not_now "+
			"retries it without a failure. never_again makes it a dead letter. interrupted returns it at once."),
	optional("delay", duration(0, client.MaxDelay), "With failed or not_now, the time until the retry, up to 12h."),
	reasonField,
)}

var jobResultsBody = &route.Body{
	Type: &route.Type{Kind: route.Object, Name: "JobResultsRequest", Fields: fields(
		required("results", &route.Type{Kind: route.List, Elem: jobResultType, Min: 1, Max: maxConcurrency},
			`1 to 1,000 results, such as [{"handle":"h1.AAAA","verdict":"done"}].`),
	)},
	MaxBytes: maxResultBytes,
	Doc: `Up to 1,000 results in up to 1 MiB of JSON, ` +
		`such as {"results":[{"handle":"h1.AAAA","verdict":"done"}]}.`,
}

var (
	workEventType = object("WorkEvent", "One line of a worker's stream. Ignore a line of another kind.",
		required("kind", anyString, "WorkerStarted is the first line. Job starts a job. JobCancelled asks a job to "+
			"give up, because it has exceeded its time limit, its lease is lost or the grace period is over; the job "+
			"still needs its result. Heartbeat comes every 10 seconds, and needs no answer. WorkerEnded is the last "+
			"line."),
		optional("worker", anyString, "With WorkerStarted, the ID of the worker."),
		optional("message", messageType, ""),
		optional("backoff_ms", anyInteger, "With Job, the milliseconds for which the verdict failed would delay the "+
			"message, unless it has its own delay."),
		optional("handle", anyString, "With JobCancelled, the handle of the job's message."),
		optional("overdue", route.Bool, "With JobCancelled, true if the cause is the time limit."),
		errorField,
	)
	workerType = object("Worker", "A worker.",
		kind("Worker"), required("id", anyString, "The ID of the worker."),
		required("ignored", anyInteger, "The number of results whose jobs were not waiting for one."),
	)
)

// workEvent is one line of a worker's stream.
type workEvent struct {
	Kind    string         `json:"kind"`
	Worker  string         `json:"worker,omitempty"`
	Message *jobMessage    `json:"message,omitempty"`
	Backoff int64          `json:"backoff_ms,omitempty"`
	Handle  string         `json:"handle,omitempty"`
	Overdue bool           `json:"overdue,omitempty"`
	Error   *route.Problem `json:"error,omitempty"`
}

// jobMessage is a [message] with its body.
type jobMessage struct {
	message
	Body []byte `json:"body"`
}

type workerStatus struct {
	Kind    string `json:"kind"`
	ID      string `json:"id"`
	Ignored int    `json:"ignored"`
}

func (s *server) work(w http.ResponseWriter, r *route.Request) error {
	ctx, leave := context.WithCancel(r.Context())
	defer leave()
	concurrency := int(max(r.Params.Get("concurrency").Int(), 1))
	worker, err := s.backend.StartWorker(ctx, r.Params.Get("name").Text(), concurrency, workOptions(r.Params)...)
	if err != nil {
		return err
	}
	stream := route.BeginStream(w, linesMediaType)
	unlimit := limitLastLines(worker, stream)
	writeEvents(ctx, stream, worker)
	unlimit()
	leave()
	_ = worker.Wait() // A sidecar that is closing waits for its requests, and so for the worker's last verdicts.
	return nil
}

func workOptions(params *route.Value) (opts []client.SubscribeOption) {
	if v := params.Get("lease"); v != nil {
		opts = append(opts, client.Lease(v.Duration()))
	}
	if v := params.Get("time_limit"); v != nil {
		opts = append(opts, client.TimeLimit(v.Duration()))
	}
	if v := params.Get("grace"); v != nil {
		opts = append(opts, client.Grace(v.Duration()))
	}
	if v := params.Get("per_key"); v != nil {
		opts = append(opts, client.PerKey(int(v.Int())))
	}
	if params.Get("expired").Bool() {
		opts = append(opts, client.Expired())
	}
	return opts
}

// limitLastLines gives a stream a deadline when its worker ends. Until then it has none, because an application may be
// too busy with its jobs to read.
func limitLastLines(worker *backend.Worker, stream *route.Stream) (stop func()) {
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		select {
		case <-worker.Ended():
			stream.EndBy(time.Now().Add(lastLinesWithin))
		case <-stopping:
		}
	}()
	return func() {
		close(stopping)
		<-stopped
	}
}

// writeEvents writes the lines of a worker until it has ended, or until the application has gone.
func writeEvents(ctx context.Context, stream *route.Stream, worker *backend.Worker) {
	out := bufio.NewWriterSize(stream, 32<<10)
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	heartbeat := time.NewTicker(heartbeatEvery)
	defer heartbeat.Stop()
	for event := (workEvent{Kind: "WorkerStarted", Worker: worker.ID}); ; {
		if lines.Encode(&event) != nil {
			return
		}
		if event.Kind == "Job" {
			if notice, ok := takeReadyJob(worker); ok {
				event = eventOf(notice)
				continue
			}
		}
		if out.Flush() != nil || event.Kind == "WorkerEnded" {
			return
		}
		select {
		case notice := <-worker.Jobs():
			event = eventOf(notice)
		case notice := <-worker.Cancellations():
			event = eventOf(notice)
		case <-heartbeat.C:
			event = workEvent{Kind: "Heartbeat"}
		case <-worker.Ended():
			event = workEvent{Kind: "WorkerEnded", Error: explainEnding(worker)}
		case <-ctx.Done():
			return
		}
	}
}

// takeReadyJob returns a job that can share the write of the previous one. One request with results wakes several
// handlers, so it lets them run before it gives up.
func takeReadyJob(worker *backend.Worker) (backend.Notice, bool) {
	for hasYielded := false; ; hasYielded = true {
		select {
		case notice := <-worker.Jobs():
			return notice, true
		default:
		}
		if hasYielded {
			return backend.Notice{}, false
		}
		runtime.Gosched()
	}
}

// explainEnding returns why a worker has ended, or nil after a complete stop.
func explainEnding(worker *backend.Worker) *route.Problem {
	err := worker.Wait()
	if err == nil {
		return nil
	}
	p := explain(err)
	if worker.IsStuck() { // A new worker in the same process would run beside the handler that hangs.
		p.Retryable, p.RetryAfter = false, 0
	}
	return p
}

func eventOf(n backend.Notice) workEvent {
	if n.Message == nil {
		return workEvent{Kind: "JobCancelled", Handle: n.Handle, Overdue: n.Overdue}
	}
	m := &jobMessage{messageOf(n.Message, n.Handle), n.Message.Body}
	if m.Body == nil && !n.Message.IsLarge() { // In JSON, null stands for a large body.
		m.Body = []byte{}
	}
	return workEvent{Kind: "Job", Message: m, Backoff: n.Message.RetryDelay().Milliseconds()}
}

func (s *server) finishJobs(w http.ResponseWriter, r *route.Request) error {
	items := r.JSON.Get("results").Items()
	results := make([]error, len(items))
	for i := range items {
		if p := checkJobResult(&items[i]); p != nil {
			return p
		}
		results[i] = jobResultOf(&items[i])
	}
	worker, err := s.backend.FindWorker(r.Params.Get("worker").Text())
	if err != nil {
		return err
	}
	status := workerStatus{Kind: "Worker", ID: worker.ID}
	for i, result := range results {
		if !worker.FinishJob(items[i].Get("handle").Text(), result) {
			status.Ignored++
		}
	}
	return answer(w, http.StatusOK, status)
}

func checkJobResult(v *route.Value) *route.Problem {
	switch verdict := v.Get("verdict").Text(); {
	case v.Get("delay") != nil && verdict != "failed" && verdict != "not_now":
		return route.BadRequest("Omit the field.", "the verdict %s cannot have a delay", verdict)
	case v.Get("reason") != nil && verdict == "done":
		return route.BadRequest("Omit the field.", "the verdict done cannot have a reason")
	case v.Get("delay").Duration() == 0 && verdict == "not_now":
		return route.BadRequest(`Add a field such as "delay":"1m".`, "the verdict not_now needs a delay")
	}
	return nil
}

// jobResultOf returns the result of a [client.Handler] that has the same meaning.
func jobResultOf(v *route.Value) error {
	reason, delay := v.Get("reason").Text(), client.Delay(v.Get("delay").Duration())
	switch v.Get("verdict").Text() {
	case "failed":
		if v.Get("delay") == nil {
			return backend.ResultOf(reason, client.Fail(0))
		}
		return backend.ResultOf(reason, client.Fail(0), delay)
	case "not_now":
		return backend.ResultOf(reason, delay)
	case "never_again":
		return backend.ResultOf(reason, client.Final())
	case "interrupted":
		return backend.ResultOf(reason, client.Interrupted())
	}
	return nil
}

func (s *server) noteHeartbeat(w http.ResponseWriter, r *route.Request) error {
	worker, err := s.backend.FindWorker(r.Params.Get("worker").Text())
	if err != nil {
		return err
	}
	worker.NoteHeartbeat()
	return answer(w, http.StatusOK, workerStatus{Kind: "Worker", ID: worker.ID})
}

func (s *server) stopWorker(w http.ResponseWriter, r *route.Request) error {
	worker, err := s.backend.FindWorker(r.Params.Get("worker").Text())
	if err != nil {
		return err
	}
	worker.Stop()
	return answer(w, http.StatusOK, workerStatus{Kind: "Worker", ID: worker.ID})
}
