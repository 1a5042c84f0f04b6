// Package godriver lets the conformance suite operate the Go client.
package godriver

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
	"github.com/sealmq/sealmq/envelope"
)

type (
	request = protocol.Request
	object  = protocol.Object
)

type driver struct {
	ctx    context.Context // of the running operation
	c      *client.Client
	held   []*client.Message // by their ref
	source io.Reader         // of the last stream
}

// Serve answers requests until in ends.
func Serve(in io.Reader, out io.Writer) error {
	d := new(driver)
	defer d.disconnect()
	ops := protocol.Operations{
		"hello": func(*request) (any, error) { return protocol.Hello{Name: "Go"}, nil }, "connect": d.connect,
		"health": func(*request) (any, error) { return object{"ok": d.c.Health().Err == nil}, nil },
		"ensure": d.ensure, "show": d.show, "list": d.list, "purge": d.purge, "renew_keys": d.renewKeys,
		"delete":     func(r *request) (any, error) { return nil, d.c.DeleteMailbox(d.ctx, r.Mailbox) },
		"set_labels": func(r *request) (any, error) { return nil, d.c.ReplaceLabels(d.ctx, r.Mailbox, r.Labels) },
		"labels":     func(r *request) (any, error) { return d.c.Labels(d.ctx, r.Mailbox) },
		"send":       d.send, "fanout": d.fanout, "publish": d.publish, "request": d.request,
		"receive": d.receive, "work": d.work, "receipt": d.receipt,
		"ack": d.settle, "nack": d.settle, "extend": d.settle, "reply": d.settle,
		"peek": d.peek, "replay": d.replay, "dead": d.dead, "requeue": d.move,
		"scheduled": d.scheduled, "cancel": d.move, "set": d.set, "resume": d.resume, "last_restore": d.lastRestore,
		"delete_messages": d.deleteMessages,
		"disconnect":      func(*request) (any, error) { return nil, d.c.Close() },
	}
	for name, op := range ops {
		ops[name] = func(r *request) (any, error) {
			ctx, stop := context.WithTimeout(context.Background(), r.Limit())
			defer stop()
			d.ctx = ctx
			result, err := op(r)
			if e, ok := errors.AsType[*client.Error](err); ok {
				return nil, reported(e)
			}
			return result, err
		}
	}
	return ops.Serve(in, out)
}

func reported(e *client.Error) *protocol.Error {
	hint := e.Hint
	if changed, ok := errors.AsType[*client.KeyChangedError](e); ok {
		hint = changed.Advice()
	}
	return &protocol.Error{Code: string(e.Code), Outcome: e.Outcome.String(), Retryable: e.Retryable, Hint: hint,
		Detail: e.Error()}
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
func seqText(seq uint64) string    { return strconv.FormatUint(seq, 10) }

// each converts the items of a list.
func each[T any](list iter.Seq2[T, error], convert func(T) any) (any, error) {
	all := []any{}
	for item, err := range list {
		if err != nil {
			return nil, err
		}
		all = append(all, convert(item))
	}
	return all, nil
}

func (d *driver) disconnect() {
	if d.c != nil {
		d.c.Close()
	}
}

func (d *driver) connect(r *request) (_ any, err error) {
	d.disconnect()
	o := client.FromContext(r.Context).As(r.As)
	if r.Credentials != nil {
		if o, err = withoutFiles(r.Credentials); err != nil {
			return nil, err
		}
	}
	o.Lazy = r.Lazy
	d.c, err = client.Connect(d.ctx, o)
	return nil, err
}

func withoutFiles(given *protocol.Credentials) (o client.Options, err error) {
	certificate, noCertificate := tls.X509KeyPair([]byte(given.Certificate), []byte(given.Key))
	identity, noIdentity := envelope.ParseIdentity(given.Identity)
	o = client.Options{Nodes: given.Nodes, Cluster: given.Cluster, CA: x509.NewCertPool(), Certificate: &certificate,
		Identity: identity}
	o.CA.AppendCertsFromPEM([]byte(given.CA))
	return o, errors.Join(noCertificate, noIdentity)
}

var forms = map[string]client.Opens{
	"compressed": client.OpensCompressed, "large": client.OpensLarge, "shared": client.OpensShared,
	"receipts": client.OpensReceipts,
}

func settingsOf(s protocol.Settings) (all []client.Setting) {
	var opens client.Opens
	for _, form := range s.Opens {
		opens |= forms[form]
	}
	for _, setting := range []client.Setting{
		client.LeaseSetting(millis(s.Lease)), client.FailuresSetting(s.Failures), client.OpensSetting(opens),
		client.StrictOrderSetting(s.Order == "strict"), client.KeepSetting(millis(s.Keep)),
		client.TTLSetting(millis(s.TTL)),
	} {
		if setting.Value != 0 {
			all = append(all, setting)
		}
	}
	if s.Receipts != "" {
		all = append(all, client.SignedReceiptsSetting(s.Receipts == "signed"))
	}
	if s.Keys != "" {
		all = append(all, client.KeysSetting(s.Keys == "cluster"))
	}
	if s.KeysLast != "" {
		all = append(all, client.KeysLastSetting(s.KeysLast == "ttl"))
	}
	return all
}

func (d *driver) set(r *request) (any, error) {
	_, err := d.c.SetMailbox(d.ctx, r.Mailbox, settingsOf(r.Settings)...)
	return nil, err
}

func (d *driver) ensure(r *request) (any, error) {
	spec := client.MailboxSpec{Name: r.Mailbox, Settings: settingsOf(r.Settings)}
	if r.Signed {
		spec.Policy = envelope.PolicySealed | envelope.PolicySigned
	}
	results, err := d.c.EnsureMailboxes(d.ctx, spec)
	if len(results) == 0 {
		return nil, err
	}
	return object{"created": results[0].Created}, errors.Join(results[0].Err, err)
}

func (d *driver) show(r *request) (any, error) {
	m, err := d.c.ShowMailbox(d.ctx, r.Mailbox)
	return object{"owner": m.Owner, "ready": m.Ready, "leased": m.Leased, "delayed": m.Parked, "dead": m.Dead,
		"bytes": m.Bytes, "lease": m.Lease.Milliseconds()}, err
}

func (d *driver) list(r *request) (any, error) {
	return each(d.c.Mailboxes(d.ctx, client.MailboxFilter{Pattern: r.Mailbox}), func(m client.Mailbox) any {
		return m.Name
	})
}

func (d *driver) purge(r *request) (any, error) {
	p, err := d.c.PurgeMailbox(d.ctx, r.Mailbox, client.PurgeOptions{States: states(r)})
	return object{"removed": p.Removed}, err
}

func (d *driver) deleteMessages(r *request) (any, error) {
	seq, _ := strconv.ParseUint(r.Seq, 10, 64)
	deleted, err := d.c.DeleteMessages(d.ctx, r.Mailbox, []uint64{seq}, client.DeleteOptions{Leased: r.Leased})
	leased := []string{}
	for _, seq := range deleted.Leased {
		leased = append(leased, strconv.FormatUint(seq, 10))
	}
	return object{"messages": deleted.Messages, "leased": leased}, err
}

func states(r *request) (all []client.MessageState) {
	for _, state := range r.States {
		all = append(all, client.MessageState(state))
	}
	return all
}

func (d *driver) renewKeys(r *request) (any, error) {
	results, err := d.c.RenewKeys(d.ctx, r.Mailbox)
	names := []string{}
	for _, result := range results {
		names, err = append(names, result.Name), errors.Join(err, result.Err)
	}
	return names, err
}

var priorities = map[string]client.Priority{
	"low": client.PriorityLow, "high": client.PriorityHigh, "urgent": client.PriorityUrgent,
}

func (d *driver) sendOptions(r *request) (all []client.SendOption) {
	add := func(wanted bool, o client.SendOption) {
		if wanted {
			all = append(all, o)
		}
	}
	correlation, _ := hex.DecodeString(r.Correlation)
	add(r.Key != "", client.Key(r.Key))
	add(r.OrderKey != "", client.OrderKey(r.OrderKey))
	add(r.Priority != "", client.WithPriority(priorities[r.Priority]))
	add(r.Delay != 0, client.After(millis(r.Delay)))
	add(r.TTL != 0, client.TTL(millis(r.TTL)))
	add(r.Compress, client.Compress())
	add(r.Headers != nil, client.WithHeaders(r.Headers))
	add(r.ContentType != "", client.ContentType(r.ContentType))
	add(r.ReplyTo != "", client.ReplyTo(r.ReplyTo))
	add(r.Correlation != "", client.Correlation(correlation))
	add(r.ReceiptTo != "", client.ReceiptTo(r.ReceiptTo))
	add(r.Owners != nil, client.AllowOwners(r.Owners...))
	if input, err := d.findHeld(r); err == nil {
		add(r.Step != "", client.StepOf(input, r.Step))
	} else {
		add(r.Step != "", client.StepFrom(r.Origin, r.Step))
	}
	return all
}

func sent(s client.Sent) object {
	return object{"id": s.ID.String(), "seq": seqText(s.Seq), "duplicate": s.Duplicate, "differs": s.Differs}
}

func (d *driver) send(r *request) (any, error) {
	if r.Stream {
		if r.Source != "used" {
			d.source = r.OpenStream()
		}
		u, err := d.c.SendReader(d.ctx, r.Mailbox, d.source, d.sendOptions(r)...)
		return sent(u.Sent), err
	}
	s, err := d.c.Send(d.ctx, r.Mailbox, r.Body, d.sendOptions(r)...)
	return sent(s), err
}

func recipients(results []client.FanoutResult) []object {
	all := []object{}
	for _, r := range results {
		code := "ok"
		if e, ok := errors.AsType[*client.Error](r.Err); ok {
			code = string(e.Code)
		}
		all = append(all, object{"mailbox": r.Mailbox, "code": code, "shared": r.Shared})
	}
	return all
}

func (d *driver) fanout(r *request) (any, error) {
	results, err := d.c.Fanout(d.ctx, r.Mailboxes, r.Body, d.sendOptions(r)...)
	if len(results) == 0 {
		return nil, err
	}
	return recipients(results), nil
}

func (d *driver) publish(r *request) (any, error) {
	p, err := d.c.Publish(d.ctx, r.Mailbox, r.Body, d.sendOptions(r)...)
	return object{"recipients": recipients(p.Recipients), "skipped": recipients(p.Skipped)}, err
}

func (d *driver) request(r *request) (any, error) {
	m, err := d.c.Request(d.ctx, r.Mailbox, r.Body, d.sendOptions(r)...)
	if err != nil {
		return nil, err
	}
	return d.describe(m)
}

func (d *driver) resume(r *request) (any, error) {
	m, err := d.c.Resume(d.ctx, r.Mailbox, r.Handle)
	if err != nil {
		return nil, err
	}
	return d.describe(m)
}

func (d *driver) describe(m *client.Message) (object, error) {
	stream := m.Open(d.ctx)
	defer stream.Close()
	body, err := io.ReadAll(stream)
	d.held = append(d.held, m)
	return object{
		"ref": strconv.Itoa(len(d.held) - 1), "mailbox": m.Mailbox, "id": m.ID.String(), "seq": seqText(m.Seq),
		"sender": m.Sender, "trust": m.Trust, "signed": m.Signed, "attempt": m.Attempt, "priority": m.Priority.String(),
		"body": body, "large": m.IsLarge(), "headers": m.Headers, "content_type": m.ContentType, "reply_to": m.ReplyTo,
		"correlation": hex.EncodeToString(m.Correlation), "failures": m.Failures, "last_try": m.LastTry,
		"handle": m.Handle(), "inbox_key": m.InboxKey(), "step_origin": m.StepOrigin(),
	}, err
}

func (d *driver) receive(r *request) (any, error) {
	all := []object{}
	for first := true; first || len(all) < r.Count; first = false {
		opts := []client.ReceiveOption{client.Large(), client.Max(max(r.Count-len(all), 1))}
		if r.Count > 0 {
			opts = append(opts, client.Wait(time.Second))
		}
		if r.Lease != 0 {
			opts = append(opts, client.Lease(millis(r.Lease)))
		}
		if r.PerKey != 0 {
			opts = append(opts, client.PerKey(r.PerKey))
		}
		messages, err := d.c.Receive(d.ctx, r.Mailbox, opts...)
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			described, err := d.describe(m)
			if err != nil {
				return nil, err
			}
			all = append(all, described)
		}
	}
	return all, nil
}

func (d *driver) work(r *request) (any, error) {
	ctx, stop := context.WithCancel(d.ctx)
	defer stop()
	var all []object
	err := d.c.Work(ctx, r.Mailbox, func(handling context.Context, m *client.Message) error {
		described, err := d.describe(m)
		if all = append(all, described); len(all) == r.Count {
			stop()
		}
		if r.TimeLimit != 0 {
			<-handling.Done()
		}
		if r.Kind != "" {
			_ = d.nack(m, r) // The handler stands for one that only logs this error.
		} else if err == nil && r.Reason != "" && m.Attempt == 1 {
			return errors.New(r.Reason)
		}
		return err
	}, client.TimeLimit(millis(r.TimeLimit)))
	return all, err
}

func (d *driver) receipt(r *request) (any, error) {
	receipts, err := d.c.ReceiveReceipts(d.ctx, r.Mailbox, client.Wait(time.Hour))
	if err != nil {
		return nil, err
	}
	got := receipts[0]
	result := object{"mailbox": got.Mailbox, "id": got.ID.String(), "outcome": got.Outcome, "signer": ""}
	if got.Proof != nil {
		result["signer"] = got.Proof.Recipient
		result["body_matches"] = got.Proof.VerifyBody(bytes.NewReader(r.Body)) == nil
	}
	return result, got.Ack(d.ctx)
}

func (d *driver) findHeld(r *request) (*client.Message, error) {
	i, err := strconv.Atoi(r.Ref)
	if err != nil || i < 0 || i >= len(d.held) {
		return nil, fmt.Errorf("no message has the ref %q", r.Ref)
	}
	return d.held[i], nil
}

func (d *driver) settle(r *request) (any, error) {
	m, err := d.findHeld(r)
	if err != nil {
		return nil, err
	}
	switch r.Op {
	case "ack":
		return nil, m.Ack(d.ctx)
	case "extend":
		return nil, m.Extend(d.ctx, millis(r.Lease))
	case "reply":
		s, err := m.Reply(d.ctx, r.Body, d.sendOptions(r)...)
		return sent(s), err
	default:
		return nil, d.nack(m, r)
	}
}

func (d *driver) nack(m *client.Message, r *request) error {
	opts := map[string][]client.NackOption{
		"fail": {client.Fail(0)}, "final": {client.Final()}, "release": {client.Release()},
	}[r.Kind]
	if r.Delay != 0 {
		opts = append(opts, client.Delay(millis(r.Delay)))
	}
	if r.Reason != "" {
		opts = append(opts, client.Cause(errors.New(r.Reason)))
	}
	return m.Nack(d.ctx, opts...)
}

func stored(s *client.StoredMessage) any {
	o := object{"seq": seqText(s.Seq), "state": s.State, "failures": s.Failures,
		"ttl": s.Expires.Sub(s.StoredAt).Milliseconds()}
	if m := s.Message; m != nil {
		o["body"], o["sender"], o["mailbox"], o["reply_to"] = m.Body, m.Sender, m.Mailbox, m.ReplyTo
		o["inbox_key"] = m.InboxKey()
	}
	if s.LastError != nil {
		o["last_error"] = s.LastError.Text
	}
	return o
}

func (d *driver) peek(r *request) (any, error) {
	return each(d.c.Peek(d.ctx, client.PeekFilter{Mailbox: r.Mailbox, States: states(r)}), stored)
}

func (d *driver) replay(r *request) (any, error) {
	from, _ := strconv.ParseUint(r.Seq, 10, 64) // without one, it starts with the oldest message
	return each(d.c.Replay(d.ctx, r.Mailbox, client.ReplayOptions{From: from}), stored)
}

func (d *driver) dead(r *request) (any, error) {
	return each(d.c.DeadMessages(d.ctx, client.DeadFilter{Mailbox: r.Mailbox}), func(m client.DeadMessage) any {
		return object{"seq": seqText(m.Seq), "id": m.ID.String(), "reason": m.Reason}
	})
}

func (d *driver) scheduled(r *request) (any, error) {
	list := d.c.ScheduledMessages(d.ctx, client.ScheduledFilter{Mailbox: r.Mailbox})
	return each(list, func(m client.ScheduledMessage) any { return object{"seq": seqText(m.Seq), "id": m.ID.String()} })
}

func (d *driver) lastRestore(*request) (any, error) {
	last := d.c.LastRestore()
	return object{"restored": !last.At.IsZero(), "incarnation": seqText(last.Incarnation), "exact": last.Exact,
		"from": seqText(last.From), "recovery_point": strconv.FormatInt(last.RecoveryPoint.Unix(), 10)}, nil
}

func (d *driver) move(r *request) (any, error) {
	if id, _ := hex.DecodeString(r.ID); len(id) == len(client.MessageID{}) {
		n, err := d.c.CancelSent(d.ctx, r.Mailbox, client.MessageID(id))
		return object{"messages": n}, err
	}
	seq, err := strconv.ParseUint(r.Seq, 10, 64)
	if err != nil {
		return nil, err
	}
	move := d.c.CancelScheduled
	if r.Op == "requeue" {
		move = d.c.RequeueDead
	}
	n, err := move(d.ctx, r.Mailbox, seq)
	return object{"messages": n}, err
}
