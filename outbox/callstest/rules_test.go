package callstest

import (
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/postgres"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// A sample is a message of testdata/messages.json. The tests of Node.js and Python in test/pipeline read that too.
type sample struct {
	Destination *string
	Body        string
	ContentType *string `json:"content_type"`
	OrderKey    *string `json:"order_key"`
	Priority    *string
	Delay, TTL  *int64
	Headers     json.RawMessage
}

type samples struct {
	Accepted []sample
	Refused  map[string][]sample
}

func readSamples() (all samples) {
	repetition := regexp.MustCompile(`\{(.)\*(\d+)\}`)
	text := repetition.ReplaceAllStringFunc(string(must(os.ReadFile("testdata/messages.json"))), func(s string) string {
		parts := repetition.FindStringSubmatch(s)
		return strings.Repeat(parts[1], must(strconv.Atoi(parts[2])))
	})
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		panic(err)
	}
	return all
}

// restoreSurrogates puts invalid UTF-8 where the decoder of JSON has replaced a lone surrogate.
func restoreSurrogates(text string) string { return strings.ReplaceAll(text, "\ufffd", "\xed\xa0\x80") }

func valueOr[T any](pointer *T, fallback T) T {
	if pointer == nil {
		return fallback
	}
	return *pointer
}

// buildMessage returns false if the types of a Message cannot express the sample.
func (s sample) buildMessage() (postgres.Message, bool) {
	m := postgres.Message{
		To: restoreSurrogates(valueOr(s.Destination, "a")), Body: []byte(s.Body), Headers: client.Headers{},
		ContentType: restoreSurrogates(valueOr(s.ContentType, "")),
		OrderKey:    restoreSurrogates(valueOr(s.OrderKey, "")),
		Delay:       time.Duration(valueOr(s.Delay, 0)) * time.Millisecond,
		TTL:         time.Duration(valueOr(s.TTL, 0)) * time.Millisecond,
		Priority:    client.PriorityLow,
	}
	for m.Priority <= client.PriorityUrgent && m.Priority.String() != valueOr(s.Priority, "normal") {
		m.Priority++
	}
	var headers client.Headers
	if s.Headers != nil && json.Unmarshal(s.Headers, &headers) != nil {
		return m, false
	}
	for name, value := range headers {
		m.Headers[restoreSurrogates(name)] = restoreSurrogates(value)
	}
	return m, s.OrderKey == nil || *s.OrderKey != ""
}

// insert adds the sample with plain SQL, so that only the server judges it.
func (s sample) insert(t *testing.T, conn *pgx.Conn) error {
	restore := func(text *string) *string {
		if text == nil {
			return nil
		}
		return new(restoreSurrogates(*text))
	}
	_, err := conn.Exec(t.Context(), `INSERT INTO sealmq.outbox
		(destination, body, content_type, order_key, priority, delay, ttl, headers)
		VALUES (coalesce($1, 'a'), $2, $3, $4, $5, $6::bigint * interval '1 ms', $7::bigint * interval '1 ms',
			nullif($8, '')::jsonb)`,
		restore(s.Destination), []byte(s.Body), restore(s.ContentType), restore(s.OrderKey), s.Priority, s.Delay, s.TTL,
		string(s.Headers))
	return err
}

func TestSamplesHaveEveryRuleOfTheTrigger(t *testing.T) {
	t.Parallel()
	url, all := server.Server(t).CreateDatabase(t), readSamples()
	createTables(t, url, "sealmq")
	conn := must(pgx.Connect(t.Context(), url))
	defer conn.Close(t.Context())
	for i, s := range all.Accepted {
		if err := s.insert(t, conn); err != nil {
			t.Errorf("accepted sample %d: %v", i, err)
		}
	}
	told := "traceparent must have the form of W3C Trace Context" // No call sets that column.
	for cause, refused := range all.Refused {
		for i, s := range refused {
			e, ok := errors.AsType[*pgconn.PgError](s.insert(t, conn))
			switch {
			case ok && e.Code == "23514" && regexp.MustCompile(cause).MatchString(e.Message):
				told += e.Message
			case !ok || !strings.HasPrefix(e.Code, "22"): // No column can store a NUL or a surrogate.
				t.Errorf("refused sample %d of %s: %v", i, cause, e)
			}
		}
	}
	source := pgtest.Query(t, url, "SELECT prosrc FROM pg_proc WHERE proname = 'outbox_check_row'")
	rules := regexp.MustCompile(`THEN '(.+)'`).FindAllStringSubmatch(source, -1)
	for _, rule := range rules {
		if !strings.Contains(told, rule[1]) {
			t.Errorf("no sample breaks the rule %q", rule[1])
		}
	}
	if len(rules) == 0 {
		t.Error("this test has found no rules in the trigger")
	}
}

func TestInvalidMessagesLeaveTheTransactionIntact(t *testing.T) {
	all := readSamples()
	withDrivers(t, func(s site) {
		t := s.begin()
		for cause, refused := range all.Refused {
			for i, sample := range refused {
				m, ok := sample.buildMessage()
				if !ok {
					continue
				}
				err := t.send(s.Context(), m)
				if !errors.Is(err, client.CodeBadRequest) ||
					!regexp.MustCompile("(?i)"+cause).MatchString(err.Error()) {
					s.Errorf("refused sample %d of %s: %v", i, cause, err)
				}
			}
		}
		for i, sample := range all.Accepted {
			m, _ := sample.buildMessage()
			if err := t.send(s.Context(), m); err != nil {
				s.Errorf("accepted sample %d: %v", i, err)
			}
		}
		s.check(t.commit())
		s.wantCounts("0 0 " + strconv.Itoa(len(all.Accepted)))
	})
}
