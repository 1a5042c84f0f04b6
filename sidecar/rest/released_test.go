package rest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/released"
)

// The HTTP API keeps its operations, parameters, statuses and fields, and requires nothing more of a request.
func TestReleasedAPI(t *testing.T) {
	var description map[string]any
	if err := json.Unmarshal(OpenAPI(), &description); err != nil {
		t.Fatal(err)
	}
	released.Check(t, "testdata/released.txt",
		append(listPromises("paths", description["paths"]), listPromises("components", description["components"])...))
}

// listPromises returns a line for each value in a part of the OpenAPI description, except for the text for people.
func listPromises(path string, value any) (lines []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, member := range value {
			if _, isText := member.(string); !isText || key != "description" && key != "summary" {
				lines = append(lines, listPromises(path+" "+key, member)...)
			}
		}
		// What a request must have is one line, because one more requirement would break programs.
		if value["operationId"] != nil {
			lines = append(lines, fmt.Sprint(path, " requires only ", requiredParameters(value)))
		}
		isRequest := strings.HasSuffix(path, "Request") || strings.HasSuffix(path, "OutgoingMessage")
		if isRequest && value["properties"] != nil {
			fields, _ := value["required"].([]any)
			lines = append(lines, fmt.Sprint(path, " requires only ", fields))
		}
	case []any:
		for _, item := range value {
			itemPath := path
			if parameter, _ := item.(map[string]any); parameter["name"] != nil {
				itemPath = fmt.Sprint(path, " ", parameter["name"])
			}
			lines = append(lines, listPromises(itemPath, item)...)
		}
	default:
		lines = append(lines, fmt.Sprint(path, ": ", value))
	}
	return lines
}

func requiredParameters(operation map[string]any) (names []string) {
	parameters, _ := operation["parameters"].([]any)
	for _, p := range parameters {
		if p := p.(map[string]any); p["required"] == true {
			names = append(names, p["name"].(string))
		}
	}
	slices.Sort(names)
	return names
}
