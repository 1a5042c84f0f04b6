// Package deploy tests the Helm chart, the image and the Compose file with the real tools. Run it with "make chart" and
// "make test-deploy".
package deploy

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the manifests that are generated from the chart")

const (
	repository = "../.."
	chart      = repository + "/deploy/helm/sealmq"
	renewal    = "renewal.enabled=true,renewal.namespace=ca,renewal.host=h,renewal.path=/srv/cluster"
	everything = "enabled=true,backups.enabled=true,monitoring.enabled=true,console.enabled=true," + renewal
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// output runs a command and returns its stdout. An error includes all that the command has printed.
func output(c *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", c.Args[0], err, out, &stderr)
	}
	return string(out), err
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := output(exec.Command(program, args...))
	must(t, err)
	return strings.TrimSpace(out)
}

func TestChartLints(t *testing.T) {
	run(t, "helm", "lint", "--strict", chart)
	run(t, "helm", "lint", "--strict", chart, "--set", everything)
}

func TestChartGeneratesManifests(t *testing.T) {
	const head = "# Generated from the Helm chart by \"make chart UPDATE=1\". See docs/operating/kubernetes.md.\n"
	for name, template := range map[string]string{
		"kubernetes": "nodes", "kubernetes-jobs": "jobs", "kubernetes-web": "web", "kubernetes-network": "network",
	} {
		rendered := run(t, "helm", "template", chart, "--set=backups.enabled=true,console.enabled=true",
			"--show-only=templates/"+template+".yaml")
		want := head
		for line := range strings.Lines(strings.TrimPrefix(rendered, "---\n") + "\n") {
			if line != "\n" && !strings.HasPrefix(line, "# Source:") {
				want += line
			}
		}
		path := repository + "/deploy/" + name + ".yaml"
		if *update {
			must(t, os.WriteFile(path, []byte(want), 0o644))
		}
		if readFile(t, path) != want {
			t.Errorf("%s differs from the chart: run make chart UPDATE=1", path)
		}
	}
}

func TestChartRendersValues(t *testing.T) {
	rendered := run(t, "helm", "template", chart, "--namespace=mq", "--set", everything,
		"--values=testdata/values.yaml")
	for _, want := range []string{
		"replicas: 5", "storage: 1Ti}", `storageClassName: "fast"`, "requests: {cpu: 1.5, memory: 2362Mi}",
		`SEALMQ_LIMITS_MAILBOXES, value: "8000000"`, `SEALMQ_LOG_NAMES, value: "true"`, `GRACE, value: "20m"`,
		`HOLD, value: "sealmq-1 sealmq-2"`, "DoNotSchedule", `priorityClassName: "high"`, `{"pool":"mq"}`,
		`[{"key":"mq"}]`, `{"pool":"jobs"}`, `[{"name":"registry"}]`, `$(SIGNER), "--keep", "30d"]`, "scheme: HTTP}",
		"role: ingress", "alert: SealMQNodeDown", "${1}.sealmq.mq.svc:7422", `{"release":"prometheus"}`,
		"/readyz?for=connections&copies=complete",
	} {
		if !strings.Contains(rendered, want) {
			t.Errorf("the manifests lack %s", want)
		}
	}
	// Nothing in the chart holds a key, or runs because of a deployment.
	for _, unwanted := range []string{
		"kind: Secret", "kind: Job", "helm.sh/hook", "SEALMQ_ZONE", "sealmq-web-tls", "[{port: 7422}]",
		"image: sealmq\n",
	} {
		if strings.Contains(rendered, unwanted) {
			t.Errorf("the manifests have %s", unwanted)
		}
	}
}

func TestChartRefusesWrongValues(t *testing.T) {
	for values, want := range map[string]string{
		"replicas=5":                              "'replicas' not allowed",
		"nodes.replicas=0":                        "/nodes/replicas",
		"nodes.storage=20GB":                      "/nodes/storage",
		"nodes.settings.root_key=secret":          "root_key",
		"enabled=false":                           "condition: sealmq.enabled",
		"image=":                                  "/image",
		"backups.verifySchedule=daily":            "/backups/verifySchedule",
		"console.enabled=true,console.tlsSecret=": "name your Ingress",
		renewal + ",renewal.namespace=mq":         "a namespace of its own",
		renewal + ",renewal.host=":                "renewal.host must",
		renewal + ",renewal.path=":                "renewal.path must",
	} {
		_, err := output(exec.Command("helm", "template", chart, "--namespace=mq", "--set", values))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", values, err)
		}
	}
}
