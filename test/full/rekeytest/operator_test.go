package rekeytest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/manage/fail"
)

// An operator knows nothing of the interruption, and does only what errors and warnings say.
type operator struct {
	copies      [][]byte // all versions of the service's file, the oldest first
	inHand      int      // the index of the one in use
	parents     []int    // for each copy, the one from which a command has made it
	discarded   []int    // the copies that an error has advised against
	otherCopies []string // for --former-key
	followed    int      // pieces of advice
	revoked     [][]byte // the copies from before the last --stolen that has succeeded
}

// maxAdvice is how many pieces of advice an operator follows before the test takes them for a circle.
const maxAdvice = 10

var (
	advisesAnotherCopy = regexp.MustCompile(`(?i)newest (copy|credentials)|current credentials|Deploy the file that|` +
		`credentials file from the host`)
	advisedCommands = []struct {
		words *regexp.Regexp
		command
	}{
		{regexp.MustCompile(`service update \S+ --stolen`), stolen},
		{regexp.MustCompile(`id rekey --prepare`), prepare},
		{regexp.MustCompile(`id rekey --switch`), switchKey},
		{regexp.MustCompile(`FILE id rekey|id rekey --yes|interrupted, run it again`), rekeyNow},
		{regexp.MustCompile(`mailbox reclaim`), reclaim},
		{regexp.MustCompile(`service update FILE --new-key`), newTLSKey},
	}
)

// complete runs a command until it succeeds. A run that fails must have changed nothing, unless its exit code says
// that it has done a part.
func (s *site) complete(c command) {
	for {
		earlier := s.copies
		run := s.runCommand(c, never)
		if c == stolen && run.err == nil {
			s.revoked = earlier
		}
		for _, line := range run.said {
			s.followWarning(line)
		}
		if run.err == nil {
			return
		}
		problem := fail.Explain(run.err)
		if problem.Exit != fail.ExitPartial && len(run.changes) > run.remembered {
			s.Fatalf("%s has refused after the changes %v: %v", c, run.changes, run.err)
		}
		if s.followAdvice(run.err); problem.Exit == fail.ExitPartial {
			return
		}
	}
}

// followWarning adds the keys of all copies to the file, if a command asks for that.
func (s *site) followWarning(line string) {
	if !strings.Contains(line, "service update FILE --former-key") || s.otherCopies != nil {
		return
	}
	for i, text := range s.copies {
		name := fmt.Sprint("copy", i)
		s.write(name, text)
		s.otherCopies = append(s.otherCopies, s.path(name))
	}
	s.complete(update)
	s.complete(reclaim)
}

// followAdvice does what an error says. It prefers a newer copy of the file to a command.
func (s *site) followAdvice(err error) {
	problem := fail.Explain(err)
	advice := problem.Message + ". " + problem.Hint
	s.Logf("advice: %s", advice)
	if s.followed++; s.followed > maxAdvice {
		s.Fatal("the advice leads in a circle")
	}
	if advisesAnotherCopy.MatchString(advice) && s.takeNewerCopy() {
		return
	}
	for _, advised := range advisedCommands {
		if advised.words.MatchString(advice) {
			s.complete(advised.command)
			return
		}
	}
	s.Fatalf("no advice can be followed: %v", err)
}

// takeNewerCopy continues with the last copy that no error has advised against, and reports whether there is one. A
// copy that the cluster refuses does not replace one that it admits.
func (s *site) takeNewerCopy() bool {
	for i := len(s.copies) - 1; i >= 0; i-- {
		if i != s.inHand && !slices.Contains(s.discarded, i) && s.hasSomethingNew(i) &&
			(s.canConnect(s.copies[i]) || !s.canConnect(s.copies[s.inHand])) {
			s.discarded = append(s.discarded, s.inHand)
			s.takeCopy(i)
			return true
		}
	}
	return false
}

// hasSomethingNew reports whether a copy is not merely an ancestor of the one in hand.
func (s *site) hasSomethingNew(i int) bool {
	for at := s.inHand; at > 0; at = s.parents[at] {
		if s.parents[at] == i {
			return false
		}
	}
	return true
}
