package nodeconfig

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
	"github.com/sealmq/sealmq/manage/fail"
)

// readConfigFile turns the file into settings. Unknown keys and values of the wrong type are returned in wrong, each
// with its line. err means that the file is not valid TOML.
func readConfigFile(file, data string) (found []setting, wrong fail.ConfigErrors, err error) {
	root, err := tomlfile.Parse(file, []byte(data), tomlfile.MaxSettings)
	if err != nil {
		return nil, nil, fail.ConfigErrorsOf(file, err)
	}
	var walk func(prefix string, table *tomlfile.Value)
	walk = func(prefix string, table *tomlfile.Value) {
		for _, v := range table.Items {
			name := prefix + v.Key
			switch k, known := Lookup(name); {
			case known:
				text, err := settingText(k, v)
				if err != nil {
					wrong = append(wrong, fail.ConfigProblem{File: file, Line: v.Line, Key: name, Reason: err.Error()})
					continue
				}
				found = append(found, setting{key: k, text: text, origin: "file", line: v.Line})
			case v.Kind == tomlfile.Table && isSection(name):
				walk(name+".", v)
			default:
				name = fmt.Sprintf("%.100s", name)
				wrong = append(wrong, fail.ConfigProblem{File: file, Line: v.Line, Key: name,
					Reason: explainUnknownKey(name)})
			}
		}
	}
	walk("", root)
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
func settingText(k Key, v *tomlfile.Value) (string, error) {
	n, isInteger := v.Int()
	switch isList := v.Kind == tomlfile.List; {
	case v.Kind == tomlfile.String && k.Kind != KindCount && k.Kind != KindSwitch && k.Kind != KindMembers,
		v.Kind == tomlfile.Bool && k.Kind == KindSwitch:
		return v.Text, nil
	case isInteger && k.Kind == KindCount:
		return strconv.FormatInt(n, 10), nil
	case isList && k.Kind == KindMembers:
		return membersText(v.Items)
	case isList && k.Kind == KindRanges:
		return listText(v.Items, rangesExample)
	case isList && k.Kind == KindPatterns:
		return listText(v.Items, patternsExample)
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
func listText(list []*tomlfile.Value, example string) (string, error) {
	items := make([]string, len(list))
	for i, item := range list {
		if items[i], _ = item.AsText(); items[i] == "" {
			return "", fmt.Errorf("must be %s", example)
		}
	}
	return strings.Join(items, ","), nil
}

// membersText turns the TOML list of cluster.members into the text that parseMembers reads.
func membersText(tables []*tomlfile.Value) (string, error) {
	parts := make([]string, len(tables))
	for i, t := range tables {
		if t.Kind != tomlfile.Table {
			return "", fmt.Errorf("member %d is not a table", i+1)
		}
		field := map[string]string{}
		for _, v := range t.Items {
			if v.Kind != tomlfile.String || (v.Key != "node" && v.Key != "peer" && v.Key != "client") {
				return "", fmt.Errorf("member %d: %s: a member has node, peer and client, each a string", i+1, v.Key)
			}
			field[v.Key] = v.Text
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
