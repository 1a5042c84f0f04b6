package rest

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

var update = flag.Bool("update", false, "write docs/reference/openapi.json")

func TestOpenAPIFile(t *testing.T) {
	const path = "../../docs/reference/openapi.json"
	if *update {
		if err := os.WriteFile(path, OpenAPI(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if committed, err := os.ReadFile(path); err != nil || !bytes.Equal(committed, OpenAPI()) {
		t.Errorf("docs/reference/openapi.json is out of date (%v). "+
			"Run: go test ./sidecar/rest -run TestOpenAPIFile -update", err)
	}
}

func TestOpenAPISuitsGenerators(t *testing.T) {
	var description map[string]any
	if err := json.Unmarshal(OpenAPI(), &description); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(listPromises("", description), "\n")
	for part, want := range map[string]int{
		"requestBody content application/octet-stream schema format": 4,
		"Sealmq-Header schema type: array":                           0,
		"Sealmq-Owner schema type: array":                            0,
		"parameters after schema anyOf type: string":                 1,
		"parameters seq schema anyOf type: string":                   1,
		"headers Retry-After":                                        2,
	} {
		if got := strings.Count(text, part); got != want {
			t.Errorf("the file has %q %d times, want %d", part, got, want)
		}
	}
}

// TestAnswerTypes finds the fields that the OpenAPI file lacks, even if no other test gets an answer that has them.
func TestAnswerTypes(t *testing.T) {
	for _, c := range []struct {
		described *route.Type
		document  any
		neverSet  []string
	}{
		{sentType, api.Sent{}, []string{"receipt_to"}},
		{sentListType, sentList{}, nil},
		{publishedType, published{}, nil},
		{ackListType, ackList{}, nil},
		{messageListType, messageList{}, []string{"file"}},
		{replyType, receivedReply{}, nil},
		{storedListType, api.StoredList{}, nil},
		{mailboxType, api.MailboxDetails{}, []string{"code", "existed"}},
		{mailboxListType, api.MailboxList{}, []string{"code", "existed", "missing_groups"}},
		{workEventType, workEvent{}, []string{"file"}},
		{workerType, workerStatus{}, nil},
		{replayedType, replayed{}, nil},
		{deadMovedType, api.DeadMoved{}, nil},
		{retriedType, api.Retried{}, nil},
		{cancelledType, api.Cancelled{}, nil},
		{lastRestoreType, lastRestore{}, nil},
		{messagesDeletedType, api.MessagesDeleted{}, nil},
		{purgedType, api.Purged{}, nil},
		{doneType, api.Done{}, nil},
	} {
		compareFields(t, c.described, reflect.TypeOf(c.document), c.neverSet)
	}
}

func compareFields(t *testing.T, described *route.Type, document reflect.Type, neverSet []string) {
	for document.Kind() == reflect.Pointer || document.Kind() == reflect.Slice {
		document = document.Elem()
	}
	if described.Kind == route.List {
		described = described.Elem
	}
	if described.Kind != route.Object || described == route.ProblemType {
		return
	}
	var names []string
	for _, f := range reflect.VisibleFields(document) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || name == "-" || slices.Contains(neverSet, name) {
			continue
		}
		names = append(names, name)
		if i := slices.IndexFunc(described.Fields, func(f route.Field) bool { return f.Name == name }); i >= 0 {
			compareFields(t, described.Fields[i].Type, f.Type, neverSet)
		} else {
			t.Errorf("%v has the field %s: describe it in answers.go", document, name)
		}
	}
	for _, f := range described.Fields {
		if !slices.Contains(names, f.Name) {
			t.Errorf("answers.go describes the field %s, which %v does not have", f.Name, document)
		}
	}
}
