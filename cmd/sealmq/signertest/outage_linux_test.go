// Package signertest fails the signing program at each call in turn, for every command that signs.
//
// The command must report the failure. If it has saved nothing, that is all. Otherwise its message must have a cure,
// and the test goes on in two ways from there:
//
//   - It follows the cure. The site must then be as it is after an undisturbed run.
//   - It first runs doctor and other commands. None may suspect an intruder, and each piece of advice must end its
//     finding. The cure must still work afterwards.
//
// In the end, renewals and mail must work, and a waiting message must open.
package signertest

import (
	"encoding/pem"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

var all = flag.Bool("all", false, "run all commands, and go on from every state that they leave (make rekeys)")

// share has the commands that run without -all.
var share = []string{"authority new", "id new", "id sign", "org init replace"}

func TestMain(m *testing.M) { clitest.RunWithPrograms(m, "sealmq") }

func TestOutages(t *testing.T) {
	s := newSite(t)
	s.mustRun("sealmq init --out cluster --nodes 1 --groups 1 --port $PORT --external-keys prod-1",
		`sed -i 's/^timeout = "500ms"/timeout = "100ms"/' cluster/nodes/n1/config.toml`) // Each start waits for it.
	s.startNode()
	s.mustRun(firstDay...)
	s.mustRun("sealmq backup create", "sealmq backup kit --out prod.kit --passphrase-file kit.pass")
	prepared := s.takeSnapshot()
	var total tally
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		if !*all && !slices.Contains(share, name) {
			continue
		}
		s.runSubtest(name, func() {
			s.returnTo(prepared)
			newTrial(s, commands[name], &total).failEachCall()
		})
	}
	s.runSubtest("crash", func() {
		s.returnTo(prepared)
		r := newTrial(s, commands["org init replace"], &total)
		r.leaveHalfReplaced()
		r.checkHalfway([]string{"test ! -e cluster/ca/org-next.key || sealmq org init --replace --yes"})
	})
	t.Logf("%d calls were failed in %d outages, of which %d left something saved", total.calls, total.outages,
		total.halfway)
}

type tally struct{ calls, outages, halfway int }

// trial is the test of one command.
type trial struct {
	*site
	command
	total *tally
	seen  []string // what the outages so far have left

	snapshot string   // from before the command
	state    []string // likewise

	// These come from an undisturbed run.
	calls    int
	outcome  []string
	findings []api.Finding // from before and after it
}

// newTrial prepares the site, and runs the command once without an outage.
func newTrial(s *site, c command, total *tally) *trial {
	r := &trial{site: s, command: c, total: total}
	r.runSteps(c.before)
	r.snapshot = r.takeSnapshot()
	r.startNode()
	r.state, r.findings = r.listState(), r.listFindings(nil)
	var undisturbed result
	undisturbed, r.calls = r.runDuring(outage{}, c.line)
	if undisturbed.exit != 0 || r.calls == 0 {
		r.t.Fatalf("without an outage, it makes %d calls and exits with %d", r.calls, undisturbed.exit)
	}
	r.findings = append(r.findings, r.listFindings(nil)...)
	r.runSteps(c.after)
	r.outcome, r.findings = r.listOutcome(), append(r.findings, r.listFindings(nil)...)
	r.checkHealth()
	return r
}

func (r *trial) runSteps(steps []string) {
	r.t.Helper()
	for _, step := range steps {
		switch step {
		case stopNode:
			r.stopNode()
		case restartNode:
			r.stopNode()
			r.startNode()
		case ageTitles:
			r.ageOfflineTitles()
		default:
			r.mustRun(step)
		}
	}
}

// ageOfflineTitles signs titles again as they would be after half a year, so that they are due.
func (r *trial) ageOfflineTitles() {
	paths, _ := filepath.Glob(filepath.Join(r.dir, "cluster/ca/signed/titles/*.pem"))
	for _, path := range paths {
		text, err := os.ReadFile(path)
		check(r.t, err)
		block, _ := pem.Decode(text)
		title, err := org.Parse(block.Bytes)
		check(r.t, err)
		if !strings.HasPrefix(title.Resource, "offline.") {
			continue
		}
		for _, at := range []*time.Time{&title.Since, &title.Issued, &title.Until} {
			*at = at.AddDate(0, -6, 0)
		}
		check(r.t, title.Sign(deriveKey("prod-1-org", "ed25519")))
		block.Bytes = title.Marshal()
		check(r.t, os.WriteFile(path, pem.EncodeToMemory(block), 0o600))
	}
}

// failEachCall tries an outage that begins at each call. If the command goes on calling, it also tries one that ends
// at once.
func (r *trial) failEachCall() {
	isPristine := false
	try := func(o outage) (calls int) {
		r.runSubtest(o.String(), func() {
			if !isPristine {
				r.returnTo(r.snapshot)
			}
			isPristine = false
			calls, isPristine = r.tryOutage(o)
		})
		return calls
	}
	for call := 1; call <= r.calls; call++ {
		r.total.calls++
		calls := try(outage{call, true})
		if calls > call {
			try(outage{call, false})
		}
	}
}

// tryOutage runs the command during an outage, and checks what follows.
func (r *trial) tryOutage(o outage) (calls int, savedNothing bool) {
	r.total.outages++
	failed, calls := r.runDuring(o, r.line)
	r.checkBlameless(failed.stderr)
	state := r.listState()
	changes := append(subtract(state, r.state), subtract(r.state, state)...)
	if len(changes) == 0 {
		isReported := failed.exit == fail.ExitUnreachable && strings.Contains(failed.stderr, complaint)
		if !isReported || r.findCure(failed.stderr) == nil {
			r.t.Errorf("it has done nothing, but does not report an unreachable HSM")
		}
		return calls, true
	}
	r.total.halfway++
	r.t.Logf("it has changed:\n%s", strings.Join(changes, "\n"))
	cure := r.findCure(failed.stderr)
	if failed.exit != 0 && (cure == nil || !strings.Contains(failed.stderr, complaint)) {
		r.t.Fatal("it has saved something, but its error lacks the reason or the cure")
	}
	kind := fmt.Sprint(removeVarying(changes), cure)
	if !slices.Contains(r.seen, kind) && (*all || r.seen == nil) { // Several calls may lie between two writes.
		r.seen = append(r.seen, kind)
		r.checkHalfway(cure)
	}
	return calls, false
}

// checkHalfway goes on from what an interrupted command has left.
func (r *trial) checkHalfway(cure []string) {
	halfway := r.takeSnapshot()
	r.startNode()
	r.mustRun(cure...)
	r.runSteps(r.after)
	outcome := r.listOutcome()
	if missing := subtract(r.outcome, outcome); len(missing) > 0 {
		r.t.Errorf("after the cure, these are missing:\n%s", strings.Join(missing, "\n"))
	}
	r.checkHealth()

	r.returnTo(halfway)
	if findings := r.listFindings(r.findings); len(findings) > 0 {
		r.followFindings(findings)
		r.returnTo(halfway)
	}
	r.runNextCommands(cure)
	r.checkHealth()
}

// leaveHalfReplaced leaves what a crash does while the organisation's next key signs the register.
func (r *trial) leaveHalfReplaced() {
	r.returnTo(r.snapshot)
	r.mustRun("mkdir copy; cp -a cluster/ca copy; "+r.line+" --ca copy/ca --offline",
		"cp -p copy/ca/org.key cluster/ca/org-next.key",
		"cp copy/ca/signed/names/s* cluster/ca/signed/names; rm -r copy")
	stolen := r.run("sealmq service update billing.creds --stolen --yes")
	if !strings.Contains(stolen.stderr, "interrupted") || strings.Contains(r.mustRun("sealmq block ls"), "billing") {
		r.t.Error("--stolen does not refuse before it blocks the service")
	}
	if len(r.listFindings(r.findings)) == 0 {
		r.t.Error("doctor finds nothing")
	}
}

var (
	// suspicion matches the words with which a message blames a stranger.
	suspicion = regexp.MustCompile(`(?i)find out who|intruder|thief|theft|compromised|foreign|only in the cluster`)
	// conditional matches what is said to an operator who has reported a theft, or who knows of no such command.
	conditional = regexp.MustCompile(`shut out the service and the thief|\. If nobody has [^.:]*`)
	// repetition matches the advice to repeat a command.
	repetition = regexp.MustCompile(`(?i)run (this|the|the same) command again`)
	// placeholder marks a command that is meant for another case.
	placeholder = regexp.MustCompile(`\b(FILE|NAME|OTHER)\b`)
	// advised matches a command that ends a line or a sentence.
	advised = regexp.MustCompile(`(?m): (sealmq [a-z].*?)(\. |$)`)
)

// checkBlameless fails if a message suspects a stranger.
func (r *trial) checkBlameless(message string) {
	r.t.Helper()
	if suspicion.MatchString(conditional.ReplaceAllString(message, "")) {
		r.t.Errorf("this suspects a stranger:\n%s", message)
	}
}

// findCure returns the commands that the interrupted command has advised.
func (r *trial) findCure(message string) []string {
	if repetition.MatchString(message) {
		return []string{r.line}
	}
	_, afterFailure, _ := strings.Cut(message, complaint)
	return findAdvice(afterFailure)
}

// findAdvice returns the commands that a message names.
func findAdvice(message string) (lines []string) {
	for _, m := range advised.FindAllStringSubmatch(message, -1) {
		if !placeholder.MatchString(m[1]) {
			lines = append(lines, m[1])
		}
	}
	return lines
}

// followFindings does what doctor advises about new findings, which must end them. It makes two rounds, because one
// piece of advice may depend on another.
func (r *trial) followFindings(findings []api.Finding) {
	for range 2 {
		for _, f := range findings {
			r.t.Logf("doctor finds %s: %s\n%s", f.ID, f.Evidence, f.Next)
			r.checkBlameless(f.Evidence + "\n" + f.Next)
			r.followAdvice(f.Next)
		}
		left := r.listFindings(nil)
		findings = slices.DeleteFunc(findings, func(f api.Finding) bool { return !hasFinding(left, f) })
	}
	for _, f := range findings {
		r.t.Errorf("the advice has not ended the finding %s", f.ID)
	}
}

// followAdvice runs the commands that a finding names, and those that they print.
func (r *trial) followAdvice(advice string) {
	lines := findAdvice(": " + advice)
	for phrase, line := range completedAdvice {
		if strings.Contains(advice, phrase) {
			lines = append(lines, line)
		}
	}
	for _, line := range lines {
		for _, printed := range findAdvice(r.run(line).stdout) {
			r.run(printed)
		}
	}
}

// runNextCommands runs other commands before the cure. One that fails must work after its own advice.
func (r *trial) runNextCommands(cure []string) {
	for _, line := range nextCommands {
		next := r.run(line)
		if !strings.Contains(line, "--stolen") || next.exit != 0 {
			r.checkBlameless(next.stdout + next.stderr)
		}
		if next.exit != 0 {
			r.mustRun(append(findAdvice(next.stderr), line)...)
		}
	}
	r.mustRun(cure...)
	r.runSteps(r.after)
}

// checkHealth checks that nothing is left of an outage.
func (r *trial) checkHealth() {
	r.t.Helper()
	r.checkSignedKeys()
	r.checkBlameless(r.mustRun("sealmq renew 2>&1"))
	r.mustRun("sealmq --context shop.creds send orders fresh")
	mail := r.mustRun("sealmq --context billing.creds recv orders --ack --max 2")
	if !strings.Contains(mail, "waiting") || !strings.Contains(mail, "fresh") {
		r.t.Errorf("billing has received only %q", mail)
	}
	for _, f := range r.listFindings(r.findings) {
		r.t.Errorf("doctor still finds %s: %s\n%s", f.ID, f.Evidence, f.Next)
	}
}
