// Package httpdriver lets the conformance suite operate a sidecar through its HTTP API.
package httpdriver

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
)

type (
	request = protocol.Request
	object  = protocol.Object
)

var hello = protocol.Hello{Name: "HTTP sidecar", Lacks: []string{
	"fanout", "receipts", "renew_keys", "labels", "without_files", "used_streams", "step_reuse",
}}

type driver struct {
	ctx                context.Context // of the running operation
	program, tokenFile string
	client             http.Client
	sidecar            *exec.Cmd
	url, token         string
	origins            map[string]string // the step origins of the received messages, by handle
}

// Serve answers requests until in ends. program is the path of sealmq.
func Serve(program string, in io.Reader, out io.Writer) error {
	dir, err := os.MkdirTemp("", "sealmq-token-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	d := &driver{program: program, tokenFile: filepath.Join(dir, "token"), origins: map[string]string{}}
	d.client.Transport = &http.Transport{} // without a proxy
	defer d.stop()
	ops := protocol.Operations{
		"hello": func(*request) (any, error) { return hello, nil }, "connect": d.connect, "health": d.health,
		"ensure": d.ensure, "show": d.show, "send": d.send, "reply": d.send, "publish": d.publish, "receive": d.receive,
		"ack": d.settle, "nack": d.settle, "extend": d.settle, "peek": d.peek, "set": d.ensure,
		"request": d.request, "disconnect": d.disconnect, "work": d.work, "replay": d.replay, "dead": d.listDead,
		"requeue": d.requeue, "list": d.list, "purge": d.purge, "delete": d.delete,
		"delete_messages": d.deleteMessages,
		"scheduled":       d.listScheduled, "cancel": d.cancel, "last_restore": d.lastRestore,
		// Any sidecar of the identity takes a handle as it is.
		"resume": func(r *request) (any, error) { return object{"ref": r.Handle}, nil },
	}
	for name, op := range ops {
		ops[name] = func(r *request) (any, error) {
			ctx, stop := context.WithTimeout(context.Background(), r.Limit())
			defer stop()
			d.ctx = ctx
			return op(r)
		}
	}
	return ops.Serve(in, out)
}

func (d *driver) disconnect(*request) (any, error) {
	d.stop()
	return nil, nil
}

func (d *driver) stop() {
	if d.sidecar != nil {
		d.sidecar.Process.Kill()
		d.sidecar.Wait()
		d.sidecar = nil
	}
}

var sidecarURL = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

// connect starts a sidecar, which never waits for the cluster.
func (d *driver) connect(r *request) (any, error) {
	d.stop()
	sidecar := exec.Command(d.program, "--context", r.Context, "--as", r.As, "sidecar", "--token-file", d.tokenFile,
		"--listen", "127.0.0.1:0", "--timeout", "10m")
	sidecar.Stderr = os.Stderr
	output, err := sidecar.StdoutPipe()
	if err = errors.Join(err, sidecar.Start()); err != nil {
		return nil, err
	}
	d.sidecar = sidecar
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if d.url = sidecarURL.FindString(lines.Text()); d.url != "" {
			token, err := os.ReadFile(d.tokenFile)
			d.token, _, _ = strings.Cut(string(token), "\n")
			return nil, err
		}
	}
	return nil, errors.New("the sidecar has ended")
}

func (d *driver) open(method, path string, header http.Header, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(d.ctx, method, d.url+path, body)
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header
	}
	req.Header.Set("Authorization", "Bearer "+d.token)
	return d.client.Do(req)
}

// do makes a request, and decodes the answer into result. A *[]byte gets the body as it is.
func (d *driver) do(method, path string, header http.Header, body io.Reader, result any) (status int, _ error) {
	answer, err := d.open(method, path, header, body)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	raw, isRaw := result.(*[]byte)
	switch problem := new(protocol.Error); {
	case err != nil:
	case answer.StatusCode >= http.StatusBadRequest:
		err = cmp.Or(json.Unmarshal(b, problem), error(problem))
	case isRaw:
		*raw = b
	default:
		err = json.Unmarshal(b, result)
	}
	return answer.StatusCode, err
}

func (d *driver) doJSON(method, path string, body object, result any) (status int, _ error) {
	b, err := json.Marshal(body)
	if err != nil {
		return 0, err
	}
	return d.do(method, path, http.Header{"Content-Type": {"application/json"}}, bytes.NewReader(b), result)
}

func mailboxPath(r *request) string { return "/v1/mailboxes/" + url.PathEscape(r.Mailbox) }

// number returns the text of a number with a unit, or "" for 0.
func number[N int | int64 | uint64](n N, unit string) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n, unit)
}

// given returns the values that are not empty.
func given(values map[string]string) object {
	o := object{}
	for name, value := range values {
		if value != "" {
			o[name] = value
		}
	}
	return o
}

func query(values map[string]string) string {
	q := url.Values{}
	for name, value := range given(values) {
		q.Set(name, value.(string))
	}
	return "?" + q.Encode()
}

func (d *driver) health(*request) (any, error) {
	status, err := d.do(http.MethodGet, "/readyz", nil, nil, new([]byte))
	if status == http.StatusServiceUnavailable {
		err = nil
	}
	return object{"ok": status == http.StatusOK}, err
}

func (d *driver) ensure(r *request) (any, error) {
	s := r.Settings
	settings := given(map[string]string{"lease": number(s.Lease, "ms"), "failures": number(s.Failures, ""),
		"opens": strings.Join(s.Opens, ","), "order": s.Order, "keep": number(s.Keep, "ms"), "receipts": s.Receipts,
		"ttl": number(s.TTL, "ms"), "keys": s.Keys, "keys-last": s.KeysLast})
	status, err := d.doJSON(http.MethodPut, mailboxPath(r), object{"settings": settings, "signed": r.Signed}, &object{})
	return object{"created": status == http.StatusCreated}, err
}

func (d *driver) show(r *request) (any, error) {
	var m object
	if _, err := d.do(http.MethodGet, mailboxPath(r), nil, nil, &m); err != nil {
		return nil, err
	}
	settings, _ := m["settings"].(object)
	lease, err := time.ParseDuration(fmt.Sprint(settings["lease"]))
	m["lease"] = lease.Milliseconds()
	return m, err
}

func (d *driver) sendHeader(r *request) http.Header {
	h := http.Header{}
	for name, value := range given(map[string]string{
		"Content-Type": r.ContentType, "Idempotency-Key": r.Key, "Sealmq-Delay": number(r.Delay, "ms"),
		"Sealmq-TTL": number(r.TTL, "ms"), "Sealmq-Order-Key": r.OrderKey, "Sealmq-Priority": r.Priority,
		"Sealmq-Reply-To": r.ReplyTo, "Sealmq-Correlation": r.Correlation, "Sealmq-Owner": strings.Join(r.Owners, ","),
	}) {
		h.Set(name, value.(string))
	}
	if r.Step != "" {
		h.Set("Sealmq-Step", cmp.Or(r.Origin, d.origins[r.Ref])+" "+r.Step)
	}
	if r.Compress {
		h.Set("Sealmq-Compress", "true")
	}
	for name, value := range r.Headers {
		h.Add("Sealmq-Header", name+"="+url.PathEscape(value))
	}
	return h
}

func (d *driver) send(r *request) (any, error) {
	path, body := mailboxPath(r)+"/messages", io.Reader(bytes.NewReader(r.Body))
	if r.Op == "reply" {
		path = "/v1/messages/" + r.Ref + "/reply"
	}
	if r.Stream {
		body = r.OpenStream()
	}
	sent := object{"differs": false}
	_, err := d.do(http.MethodPost, path, d.sendHeader(r), body, &sent)
	return sent, err
}

func (d *driver) request(r *request) (any, error) {
	reply := object{}
	path := mailboxPath(r) + "/request?timeout=" + number(min(r.Limit(), 10*time.Minute).Milliseconds(), "ms")
	_, err := d.do(http.MethodPost, path, d.sendHeader(r), bytes.NewReader(r.Body), &reply)
	addDefaults(reply)
	return reply, err
}

// addDefaults sets the fields of a message that the sidecar leaves out.
func addDefaults(m object) {
	m["signed"] = m["signed"] == true
	if m["priority"] == nil {
		m["priority"] = "normal"
	}
}

func (d *driver) publish(r *request) (any, error) {
	var p struct{ Items, Skipped []object }
	path := "/v1/topics/" + url.PathEscape(r.Mailbox) + "/messages"
	_, err := d.do(http.MethodPost, path, d.sendHeader(r), bytes.NewReader(r.Body), &p)
	for _, item := range append(p.Items, p.Skipped...) {
		item["code"] = "ok"
		if problem, failed := item["error"].(object); failed {
			item["code"] = problem["code"]
		}
	}
	return object{"recipients": p.Items, "skipped": p.Skipped}, err
}

func (d *driver) receive(r *request) (any, error) {
	all := []object{}
	for first := true; first || len(all) < r.Count; first = false {
		var list struct{ Items []object }
		q := query(map[string]string{"max": number(r.Count-len(all), ""), "wait": number(min(r.Count, 1), "s"),
			"lease": number(r.Lease, "ms"), "per_key": number(r.PerKey, "")})
		if _, err := d.do(http.MethodPost, mailboxPath(r)+"/receive"+q, nil, nil, &list); err != nil {
			return nil, err
		}
		for _, m := range list.Items {
			if err := d.completeMessage(m); err != nil {
				return nil, err
			}
			all = append(all, m)
		}
	}
	return all, nil
}

// completeMessage adds what the suite expects to a received message, and downloads a large body.
func (d *driver) completeMessage(m object) (err error) {
	path, large := m["body_url"].(string)
	m["ref"], m["large"] = m["handle"], large
	d.origins[fmt.Sprint(m["handle"])] = fmt.Sprint(m["step_origin"])
	addDefaults(m)
	if large {
		m["body"] = new([]byte)
		_, err = d.do(http.MethodGet, path, nil, nil, m["body"])
	}
	return err
}

func (d *driver) work(r *request) (any, error) {
	path, resultAfter := mailboxPath(r)+"/work", "Job"
	if r.TimeLimit != 0 {
		path, resultAfter = fmt.Sprintf("%s?time_limit=%dms", path, r.TimeLimit), "JobCancelled"
	}
	answer, err := d.open(http.MethodPost, path, nil, nil)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	var all []object
	var worker string
	for lines := json.NewDecoder(answer.Body); ; {
		var event struct {
			Kind, Worker string
			Message      object
			Error        *protocol.Error
		}
		if err := lines.Decode(&event); err != nil {
			return nil, err
		}
		switch {
		case event.Error != nil:
			return nil, event.Error
		case event.Kind == "WorkerEnded":
			return all, nil
		case event.Kind == "WorkerStarted":
			worker = "/v1/workers/" + event.Worker
		case event.Kind == "Job":
			all = append(all, event.Message)
		}
		if event.Kind == resultAfter {
			if err := d.handleJob(r, worker, all[len(all)-1], len(all) == r.Count); err != nil {
				return nil, err
			}
		}
	}
}

func (d *driver) handleJob(r *request, worker string, m object, isLast bool) error {
	err := d.completeMessage(m)
	if err == nil && isLast {
		_, err = d.do(http.MethodPost, worker+"/stop", nil, nil, &object{})
	}
	if err != nil {
		return err
	}
	result := object{"handle": m["handle"], "verdict": "done"}
	if r.Kind != "" {
		nack := *r
		nack.Op, nack.Ref = "nack", m["handle"].(string)
		// The API refuses any other delay.
		nack.Delay = min(max(r.Delay, 0), (12 * time.Hour).Milliseconds())
		_, _ = d.settle(&nack) // The handler stands for one that only logs this error.
	} else if r.Reason != "" && m["attempt"] == 1.0 {
		result["verdict"], result["reason"] = "failed", r.Reason
	}
	_, err = d.doJSON(http.MethodPost, worker+"/results", object{"results": []object{result}}, &object{})
	return err
}

func (d *driver) settle(r *request) (any, error) {
	body := given(map[string]string{"lease": number(r.Lease, "ms"), "delay": number(r.Delay, "ms"), "reason": r.Reason})
	if body["handles"] = []string{r.Ref}; r.Kind != "" && r.Kind != "retry" {
		body[r.Kind] = true
	}
	status, err := d.doJSON(http.MethodPost, "/v1/"+r.Op, body, &object{})
	if err == nil && status != http.StatusOK {
		err = errors.New("the status is " + strconv.Itoa(status))
	}
	return nil, err
}

func (d *driver) list(r *request) (any, error) {
	var page struct{ Items []struct{ Name string } }
	_, err := d.do(http.MethodGet, "/v1/mailboxes"+query(map[string]string{"pattern": r.Mailbox}), nil, nil, &page)
	names := []string{}
	for _, m := range page.Items {
		names = append(names, m.Name)
	}
	return names, err
}

func (d *driver) purge(r *request) (any, error) {
	body, purged := object{}, object{}
	if len(r.States) > 0 {
		body["states"] = r.States
	}
	_, err := d.doJSON(http.MethodPost, mailboxPath(r)+"/purge", body, &purged)
	return purged, err
}

func (d *driver) delete(r *request) (any, error) {
	_, err := d.do(http.MethodDelete, mailboxPath(r), nil, nil, &object{})
	return nil, err
}

func (d *driver) listDead(r *request) (any, error) {
	var page struct{ Items []object }
	_, err := d.do(http.MethodGet, mailboxPath(r)+"/messages?state=dead", nil, nil, &page)
	return page.Items, err
}

func (d *driver) listScheduled(r *request) (any, error) {
	var page struct{ Items []object }
	_, err := d.do(http.MethodGet, mailboxPath(r)+"/messages?state=delayed", nil, nil, &page)
	return page.Items, err
}

func (d *driver) cancel(r *request) (any, error) {
	selection, cancelled := object{"seqs": []string{r.Seq}}, object{}
	if r.ID != "" {
		selection = object{"ids": []string{r.ID}}
	}
	_, err := d.doJSON(http.MethodPost, mailboxPath(r)+"/scheduled/cancel", selection, &cancelled)
	return cancelled, err
}

func (d *driver) lastRestore(*request) (any, error) {
	var last struct {
		Incarnation, From string
		Exact             bool
		RestoredAt        time.Time `json:"restored_at"`
		RecoveryPoint     time.Time `json:"recovery_point"`
	}
	_, err := d.do(http.MethodGet, "/v1/restore", nil, nil, &last)
	return object{"restored": !last.RestoredAt.IsZero(), "incarnation": last.Incarnation, "exact": last.Exact,
		"from": last.From, "recovery_point": strconv.FormatInt(last.RecoveryPoint.Unix(), 10)}, err
}

func (d *driver) requeue(r *request) (any, error) {
	var moved object
	_, err := d.doJSON(http.MethodPost, mailboxPath(r)+"/dead/requeue", object{"seqs": []string{r.Seq}}, &moved)
	return moved, err
}

func (d *driver) deleteMessages(r *request) (any, error) {
	body, deleted := object{"seqs": []string{r.Seq}, "leased": r.Leased}, object{}
	_, err := d.doJSON(http.MethodPost, mailboxPath(r)+"/messages/delete", body, &deleted)
	return deleted, err
}

func (d *driver) peek(r *request) (any, error) {
	return d.listStored(r, "/messages"+query(map[string]string{"state": strings.Join(r.States, ","), "max": "100"}))
}

func (d *driver) replay(r *request) (any, error) {
	return d.listStored(r, "/replay"+query(map[string]string{"from": r.Seq}))
}

func (d *driver) listStored(r *request, route string) (any, error) {
	var list struct {
		Items []struct {
			Seq, State string
			Sender     string
			ReplyTo    string `json:"reply_to"`
			InboxKey   string `json:"inbox_key"`
			Failures   int
			Body       []byte
			StoredAt   time.Time             `json:"stored_at"`
			ExpiresAt  time.Time             `json:"expires_at"`
			LastError  struct{ Text string } `json:"last_error"`
		}
	}
	_, err := d.do(http.MethodGet, mailboxPath(r)+route, nil, nil, &list)
	all := []object{}
	for _, m := range list.Items {
		all = append(all, object{"seq": m.Seq, "state": m.State, "failures": m.Failures, "body": m.Body,
			"ttl": m.ExpiresAt.Sub(m.StoredAt).Milliseconds(), "last_error": m.LastError.Text,
			"sender": m.Sender, "mailbox": r.Mailbox, "reply_to": m.ReplyTo, "inbox_key": m.InboxKey})
	}
	return all, err
}
