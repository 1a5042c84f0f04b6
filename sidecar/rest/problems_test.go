package rest

import (
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
)

// TestEveryCode checks that each code of the client has a status, and that the reference lists it under that status.
func TestEveryCode(t *testing.T) {
	source, err := os.ReadFile("../../client/error.go")
	if err != nil {
		t.Fatal(err)
	}
	reference, err := os.ReadFile("../../docs/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]int{}
	for _, row := range regexp.MustCompile(`(?m)^\| (\d{3}) \|([^|]*)\|`).FindAllStringSubmatch(string(reference), -1) {
		for code := range strings.SplitSeq(row[2], ",") {
			documented[strings.Trim(code, " `")], _ = strconv.Atoi(row[1])
		}
	}
	codes := regexp.MustCompile(`Code = "(\w+)"`).FindAllStringSubmatch(string(source), -1)
	if len(codes) < 40 {
		t.Fatalf("found only %d codes", len(codes))
	}
	for _, match := range codes {
		code := client.Code(match[1])
		// Only a handler in Go causes the first two, and no node sends the third.
		if code == client.CodePanic || code == client.CodeDead || code == client.CodeSessionLimit {
			continue
		}
		p := explain(&client.Error{Code: code, Outcome: client.Definite})
		if p.Status != documented[p.Code] || statusDocs[p.Status] == "" || p.Hint == "" || p.Detail == "" || p.Unknown {
			t.Errorf("the reference has the status %d for %#v", documented[p.Code], p)
		}
		p = explain(&client.Error{Code: code, Outcome: client.Unknown, Retryable: true})
		if p.Status != http.StatusGatewayTimeout || !p.Unknown {
			t.Errorf("an unknown outcome gives %#v", p)
		}
	}
}

func TestPublishInDoubtIsSafeToRepeatOnlyWithAKey(t *testing.T) {
	for _, keyed := range []bool{false, true} {
		p := explainUnpublished(&client.Error{Code: client.CodeUnavailable, Outcome: client.Unknown}, nil, keyed)
		if p.Status != http.StatusGatewayTimeout || p.Retryable != keyed {
			t.Errorf("keyed %v: %+v", keyed, p)
		}
	}
}
