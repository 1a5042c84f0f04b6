package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/fail"
)

// TestRoutineJobs sets the jobs up as docs/reference/cluster.md says, and runs the commands of their units and
// CronJobs.
func TestRoutineJobs(t *testing.T) {
	h := clitest.NewHost(t, "1")
	h.ComesUp()
	root := filepath.Dir(h.Dir)
	shell := func(script string) string {
		t.Helper()
		c := exec.Command("sh", "-ec", script)
		c.Dir = root
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	const admin = "sealmq --context cluster/context.toml --timeout 5m "
	destination := filepath.Join(root, "back ups")
	shell("ln -s c cluster; sealmq backup key new a.key; sealmq backup key new b.key")
	signer := h.Find(shell(admin+"backup init --every off --to 'back ups' --recipient a.key.pub "+
		"--recipient b.key.pub -o json"), `"signer":"(\w+)"`)
	shell("for i in 1 2 3; do " + admin + "backup create; done")
	page := h.Read(clitest.Path("docs/reference/cluster.md"))
	shell(h.Find(page, "(?s)### Run a job elsewhere\n.*?```bash\n(.*?)```"))

	variables := map[string]string{"DESTINATION": destination, "SIGNER": signer}
	places := strings.NewReplacer("/etc/sealmq-verify", root+"/verify", "/var/lib/sealmq-renew", root,
		"/etc/sealmq-report", root+"/verify", "/var/lib/sealmq-report", root+"/reports")
	// arguments expands ${NAME} and $(NAME) to one argument, and $OPTIONS to its words.
	arguments := func(words []string, options ...string) (all []string) {
		for _, word := range words {
			if name := strings.Trim(word, "${}()"); word == "$OPTIONS" {
				all = append(all, options...)
			} else if word == "${"+name+"}" || word == "$("+name+")" {
				all = append(all, variables[name])
			} else {
				all = append(all, places.Replace(word))
			}
		}
		return all
	}
	unit := func(job string, options ...string) []string {
		line := h.Find(h.Read(clitest.Path("deploy/sealmq-"+job+".service")), `\nExecStart=/usr/bin/sealmq (.*)`)
		return arguments(strings.Fields(line), options...)
	}
	cronJob := func(job string) []string {
		manifest := h.Read(clitest.Path("deploy/kubernetes-jobs.yaml"))
		line := h.Find(manifest, `- name: `+job+`\n(?s:.*?)args: \[(.*)\]`)
		return arguments(strings.Split(line, ", "))
	}

	h.Exits(0, "is intact", unit("verify")...)
	if status := shell(admin + "backup status"); !regexp.MustCompile(`newest verified +3,`).MatchString(status) {
		t.Errorf("the cluster does not know the result:\n%s", status)
	}
	h.Exits(0, "is intact", cronJob("verify")...)
	h.Exits(0, "deleted 0 backup", cronJob("prune")...)
	h.Exits(0, "deleted 1 backup", unit("prune", "--keep", "1ms")...)
	h.Exits(0, "node/n1", unit("renew")...)
	h.Exits(0, "control", unit("report")...)

	// A job that cannot do its work fails.
	h.OK(os.Rename(destination, destination+" away"))
	h.Exits(fail.ExitUnreachable, "", unit("verify")...)
	h.Exits(fail.ExitUnreachable, "", unit("prune")...)
	h.Stop()
	h.Exits(fail.ExitUnreachable, "", unit("renew", "--timeout", "1ms")...)
}
