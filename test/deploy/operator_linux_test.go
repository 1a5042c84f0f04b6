package deploy

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// operator is a shell on the CA machine, which cannot resolve the names of pods.
type operator struct {
	*testing.T
	*podRunner
	namespace, dir string
	streamPort     int
	blocks         []string // the commands of the manual
}

var shellBlock = regexp.MustCompile("(?ms)^ *```sh\n(.*?)^ *```")

func (r *podRunner) newOperator(t *testing.T, namespace string, streamPort int) operator {
	showLogsOnFailure(t, namespace+".")
	o := operator{T: t, podRunner: r, namespace: namespace, dir: scratch + "/" + namespace, streamPort: streamPort}
	pages := readFile(t, repository+"/docs/operating/kubernetes.md") +
		readFile(t, repository+"/docs/reference/kubernetes.md")
	for _, m := range shellBlock.FindAllStringSubmatch(pages, -1) {
		o.blocks = append(o.blocks, strings.NewReplacer(
			"endpoint=s3.example.com", "endpoint=http://"+bridgeIP+":9000", "/srv/cluster", o.dir+"/cluster",
		).Replace(m[1]))
	}
	root, err := filepath.Abs(repository)
	must(t, err)
	must(t, os.Mkdir(o.dir, 0o755))
	o.run(fmt.Sprintf("ln -s %q/docs %[1]q/test/deploy/testdata .", root))
	for i := range 4 { // The file hosts stands in for DNS.
		pod := fmt.Sprint("sealmq-", i)
		o.run(fmt.Sprintf("echo %s %s.sealmq.%s.svc sealmq-clients.%[3]s.svc >>%s",
			r.ensureNetwork(namespace+"."+pod), pod, namespace, hostsFile))
	}
	return o
}

// try runs a script, and returns all that it prints.
func (o operator) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(o.Context(), 6*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, "sh", "-ec", "exec 2>&1\n"+o.findBlock("export SEALMQ")+script)
	c.Dir, c.WaitDelay = o.dir, time.Second
	out, err := output(c)
	if err != nil {
		err = fmt.Errorf("%s\n%w", script, err)
	}
	return out, err
}

func (o operator) run(script string) string {
	o.Helper()
	out, err := o.try(script)
	must(o.T, err)
	return out
}

func (o operator) findBlock(text string) string {
	o.Helper()
	for _, block := range o.blocks {
		if strings.Contains(block, text) {
			return block
		}
	}
	o.Fatalf("no block of the manual contains %q", text)
	return ""
}

// follow runs the first block of the manual that contains a text.
func (o operator) follow(text string) {
	o.Helper()
	o.Log(o.run(o.findBlock(text)))
}

// await repeats a script until it succeeds and its output matches a pattern.
func (o operator) await(script, pattern string) {
	o.Helper()
	eventually(o.T, func() error {
		out, err := o.try(script)
		if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s does not print %s:\n%s", script, pattern, out)
		}
		return err
	})
}

// fails checks the exit code of a script, and that it prints a text.
func (o operator) fails(script string, exit int, text string) {
	o.Helper()
	out, err := o.try(script)
	if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("status %d\n", exit)) || !strings.Contains(out, text) {
		o.Fatalf("%s should exit with %d and print %q: %v\n%s", script, exit, text, err, out)
	}
}

func (o operator) awaitHealth() {
	o.Helper()
	o.await("kubectl get statefulset sealmq", `3/3|4/4`)
	o.await("sealmq status", `\bOK\b`)
}

// listPods returns the UIDs of pods.
func (o operator) listPods(selector string) []string {
	return strings.Fields(o.run("kubectl get pods " + selector + " -o jsonpath='{.items[*].metadata.uid}'"))
}

// deletePods waits until the pods are gone. The wait of kubectl goes by name, so it never ends if the StatefulSet
// replaces a pod just as that wait begins.
func (o operator) deletePods(selector string) {
	o.Helper()
	deleted := o.listPods(selector)
	if len(deleted) == 0 {
		o.Fatalf("no pod matches %q", selector)
	}
	o.run("kubectl delete --wait=false $(kubectl get pods " + selector + " -o name)")
	eventually(o.T, func() error {
		for _, uid := range o.listPods(selector) {
			if slices.Contains(deleted, uid) {
				return fmt.Errorf("the pod %s is still there", uid)
			}
		}
		return nil
	})
}

func (o operator) runJob(namespace, name string) {
	o.Helper()
	job := fmt.Sprint(name, "-", time.Now().Unix())
	o.run(fmt.Sprintf("kubectl -n %s create job --from=cronjob/sealmq-%s %s\n"+
		"kubectl -n %[1]s wait --for=condition=Complete --timeout=2m job/%[3]s", namespace, name, job))
}
