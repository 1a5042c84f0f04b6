package main

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/web"
	"github.com/sealmq/sealmq/web/webconfig"
)

const completeConfig = `url = "https://mq.example.com"
listen = "127.0.0.1:0"
tls_cert = "client.crt"
tls_key = "client.key"
proxies = ["192.0.2.1"]
[provider]
issuer = "http://127.0.0.1:1"
client_id = "mq"
client_secret_file = "web.key"
`

func listKeys(prefix string, table reflect.Type) (keys []string) {
	for _, f := range reflect.VisibleFields(table) {
		name := f.Tag.Get("toml")
		if name == "" {
			continue
		}
		keys = append(keys, prefix+name)
		if f.Type.Kind() == reflect.Pointer {
			keys = append(keys, listKeys(name+".", f.Type.Elem())...)
		}
	}
	return keys
}

// What the shared checks refuse, the program refuses with one line and the exit code 2. With all else, it starts.
func TestWrongValuesAreRefusedWithOneLine(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster, dir := clienttest.Start(t), t.TempDir()
	operator, err := client.LoadContext(cluster.Context)
	check(err)
	_, err = provision.NewIssuer(provision.Issuer{
		Name: "web", CA: tree.CADir(filepath.Dir(cluster.Context)), Context: operator,
		Out: dir, URL: "http://localhost",
	})
	check(err)
	config, contextFile := filepath.Join(dir, "web.toml"), tree.ContextFile(dir)
	completeContext, err := os.ReadFile(contextFile)
	check(err)
	stopped, stop := context.WithCancel(t.Context())
	stop()

	values := append(clitest.WrongValues(t, t.TempDir()), `"https://mq.example.com/sealmq"`, `"mq.example.com"`,
		`"http://mq.example.com"`, `"https://192.0.2.1"`, `"https://intranet"`,
		`"https://`+strings.Repeat("a", 64)+`.example.com"`)
	try := func(file, complete string, keys ...string) {
		for _, key := range keys {
			starts := 0
			for _, value := range values {
				check(os.WriteFile(file, []byte(clitest.WithSetting(complete, key, value)), 0o600))
				c, err := web.LoadConfig(config)
				if err == nil {
					_, err = c.ReadFiles()
				}
				if err == nil {
					starts++
				}
				// Each start compiles the rule set, and a setting with free text accepts most values.
				if err == nil && starts > 2 && key != "url" {
					continue
				}
				var stdout, stderr strings.Builder
				code := run(stopped, []string{"--config", config}, &stdout, &stderr)
				refused := code == fail.ExitUsage && strings.Count(stderr.String(), "\n") == 1
				if err == nil && code != fail.ExitOK || err != nil && !refused {
					t.Errorf("%s = %.40s: the checks say %.200v, and the program %d: %.300s", key, value, err, code,
						&stderr)
				}
			}
		}
		check(os.WriteFile(file, []byte(complete), 0o600))
	}
	try(config, completeConfig, listKeys("", reflect.TypeFor[webconfig.Config]())...)
	try(contextFile, string(completeContext), "cluster", "ca", "identity", "address", "nodes.n1")
	var stderr strings.Builder
	if code := run(stopped, []string{"--config", config}, &stderr, &stderr); code != fail.ExitOK {
		t.Errorf("the complete files give %d: %s", code, &stderr)
	}
}

func TestSecretInPlaceOfTheConfigurationIsNotShown(t *testing.T) {
	const key = "q0Zx8KdVn3RtYw1LpBe7HsUj5Ma2CfGi4ONo6TkXE"
	for _, args := range [][]string{{"--config", key}, {"-----BEGIN PRIVATE KEY-----\n" + key}} {
		var output strings.Builder
		if code := run(t.Context(), args, &output, &output); code != fail.ExitUsage ||
			strings.Contains(output.String(), key) {
			t.Errorf("got %d: %s", code, &output)
		}
	}
}
