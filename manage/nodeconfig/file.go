package nodeconfig

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// readConfigFile turns the file into settings. Unknown keys and values of the wrong type are returned in wrong, each
// with its line. err means that the file is not valid TOML.
func readConfigFile(file, data string) (found []setting, wrong fail.ConfigErrors, err error) {
	if err := parse.CheckNesting(data); err != nil {
		return nil, nil, fail.ConfigErrors{{File: file, Reason: err.Error()}}
	}
	var tree map[string]any
	if _, err := toml.Decode(data, &tree); err != nil {
		var perr toml.ParseError
		if errors.As(err, &perr) {
			return nil, nil, fail.ConfigErrors{{File: file, Line: perr.Position.Line, Reason: perr.Message}}
		}
		return nil, nil, fail.ConfigErrors{{File: file, Reason: err.Error()}}
	}
	lines := findKeyLines(data)
	var walk func(prefix string, table map[string]any)
	walk = func(prefix string, table map[string]any) {
		for name, v := range table {
			name = prefix + name
			k, known := Lookup(name)
			inner, isTable := v.(map[string]any)
			switch {
			case known:
				text, err := settingText(k, v)
				if err != nil {
					wrong = append(wrong, fail.ConfigProblem{File: file, Line: lines[name], Key: name,
						Reason: err.Error()})
					continue
				}
				found = append(found, setting{key: k, text: text, origin: "file", line: lines[name]})
			case isTable && isSection(name):
				walk(name+".", inner)
			default:
				wrong = append(wrong, fail.ConfigProblem{File: file, Line: lines[name], Key: name,
					Reason: explainUnknownKey(name)})
			}
		}
	}
	walk("", tree)
	return found, wrong, nil
}

// isSection reports whether a name is that of a section of the configuration, such as client.
func isSection(name string) bool {
	return slices.ContainsFunc(Keys, func(k Key) bool { return strings.HasPrefix(k.Name, name+".") })
}

// explainUnknownKey says why a key is not accepted and, if one is near, which one was probably meant.
func explainUnknownKey(name string) string {
	if why, ok := refused[name]; ok {
		return "there is no such key: " + why
	}
	for _, k := range Keys {
		if fail.Distance(k.Name, name) <= 2 || strings.HasSuffix(k.Name, "."+name) {
			return "unknown key; did you mean " + k.Name + "?"
		}
	}
	return "unknown key; `sealmq help configuration` lists all keys"
}

// settingText turns a value of the file into text, as flags and variables have it. It refuses a value of another type
// than the key's.
func settingText(k Key, v any) (string, error) {
	switch v := v.(type) {
	case string:
		if k.Kind != KindCount && k.Kind != KindSwitch && k.Kind != KindMembers {
			return v, nil
		}
	case int64:
		if k.Kind == KindCount {
			return strconv.FormatInt(v, 10), nil
		}
	case bool:
		if k.Kind == KindSwitch {
			return strconv.FormatBool(v), nil
		}
	case []any, []map[string]any:
		if k.Kind == KindMembers {
			return membersText(v)
		}
		if list, ok := v.([]any); ok && k.Kind == KindRanges {
			return listText(list, rangesExample)
		} else if ok && k.Kind == KindPatterns {
			return listText(list, patternsExample)
		}
	}
	want := "a string in quotes"
	switch k.Kind {
	case KindCount:
		want = "a number without quotes"
	case KindSwitch:
		want = "true or false without quotes"
	case KindRanges:
		want = rangesExample
	case KindPatterns:
		want = patternsExample
	case KindMembers:
		want = `a list like [ { node = "n1", peer = "host:7421", client = "host:7420" } ]`
	}
	return "", fmt.Errorf("must be %s", want)
}

const rangesExample = `a list like ["10.2.0.0/16", "2001:db8::/32"]`

const patternsExample = `a list like ["billing.orders", "jobs.>"]`

// listText joins a TOML list of strings with commas, as flags and variables have it. Its error quotes the example.
func listText(list []any, example string) (string, error) {
	items := make([]string, len(list))
	for i, item := range list {
		if items[i], _ = item.(string); items[i] == "" {
			return "", fmt.Errorf("must be %s", example)
		}
	}
	return strings.Join(items, ","), nil
}

// membersText turns the TOML list of cluster.members into the text that parseMembers reads.
func membersText(v any) (string, error) {
	var tables []map[string]any
	switch v := v.(type) {
	case []map[string]any:
		tables = v
	case []any:
		for _, item := range v {
			t, ok := item.(map[string]any)
			if !ok {
				return "", fmt.Errorf("member %d is not a table", len(tables)+1)
			}
			tables = append(tables, t)
		}
	}
	parts := make([]string, len(tables))
	for i, t := range tables {
		field := map[string]string{}
		for name, v := range t {
			text, ok := v.(string)
			if !ok || (name != "node" && name != "peer" && name != "client") {
				return "", fmt.Errorf("member %d: %s: a member has node, peer and client, each a string", i+1, name)
			}
			field[name] = text
		}
		parts[i] = fmt.Sprintf("%s=%s/%s", field["node"], field["peer"], field["client"])
	}
	return strings.Join(parts, ","), nil
}

// parseMembers reads n1=PEER/CLIENT,n2=...
func parseMembers(text string) ([]broker.Member, error) {
	var members []broker.Member
	for part := range strings.SplitSeq(text, ",") {
		node, addresses, _ := strings.Cut(part, "=")
		peer, client, _ := strings.Cut(addresses, "/")
		if node == "" {
			return nil, fmt.Errorf("member %d has no node", len(members)+1)
		}
		for what, address := range map[string]string{"peer": peer, "client": client} {
			if err := checkAddress(address); err != nil {
				return nil, fmt.Errorf("member %s: %s: %w", node, what, err)
			}
		}
		for _, m := range members {
			if m.Node == node {
				return nil, fmt.Errorf("member %s is listed twice", node)
			}
			for _, address := range []string{peer, client} {
				if address == m.Peer || address == m.Client {
					return nil, fmt.Errorf("members %s and %s have the same address, %s", m.Node, node, address)
				}
			}
		}
		if peer == client {
			return nil, fmt.Errorf("member %s has the same address for other nodes and for clients, %s", node, peer)
		}
		members = append(members, broker.Member{Node: node, Peer: peer, Client: client})
	}
	return members, nil
}

// findKeyLines returns the line of every key and table of a TOML file, by its dotted name. The TOML library says where
// a file does not parse, but not where a valid key is. findKeyLines looks only at the start of each line, where a
// configuration has its keys. Members of an inline list have no line but that of their list.
func findKeyLines(data string) map[string]int {
	lines := map[string]int{}
	note := func(name string, line int) {
		if _, seen := lines[name]; !seen {
			lines[name] = line
		}
	}
	prefix, number := "", 0
	for line := range strings.Lines(data) {
		number++
		line = strings.TrimSpace(line)
		if header, ok := strings.CutPrefix(line, "["); ok {
			header, _, ok = strings.Cut(strings.TrimPrefix(header, "["), "]")
			if ok && !strings.ContainsAny(header, "{=") {
				name := normaliseKey(header)
				note(name, number)
				prefix = name + "."
			}
			continue
		}
		left, right, ok := strings.Cut(line, "=")
		if !ok || line == "" || strings.ContainsAny(line[:1], "#{]") {
			continue
		}
		name := prefix + normaliseKey(left)
		note(name, number)
		noteInlineKeys(note, name, right, number)
	}
	return lines
}

// noteInlineKeys finds the keys of an inline table: key = { a = 1, b = 2 }.
func noteInlineKeys(note func(string, int), name, value string, number int) {
	value = strings.TrimSpace(value)
	if !strings.HasPrefix(value, "{") {
		return
	}
	for part := range strings.SplitSeq(strings.Trim(value, "{} "), ",") {
		if left, _, ok := strings.Cut(part, "="); ok {
			note(name+"."+normaliseKey(left), number)
		}
	}
}

// normaliseKey removes spaces and quotes from a key.
func normaliseKey(text string) string {
	parts := strings.Split(text, ".")
	for i, p := range parts {
		parts[i] = strings.Trim(strings.TrimSpace(p), `"'`)
	}
	return strings.Join(parts, ".")
}
