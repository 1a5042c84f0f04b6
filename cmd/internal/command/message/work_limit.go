package message

import (
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// runLimit says when a program is terminated, and how much later it is killed. It takes the place of client.TimeLimit,
// which would stop the worker instead of the program, and would also cut short the sending of a reply.
type runLimit struct {
	time   time.Duration // 0 for no limit
	grace  time.Duration
	isHard bool // exit code 0 after the signal is a failure
}

// errLateSuccess is the end of a program that exits with 0 after its hard limit. A shell script with a trap does that,
// although the signal has killed the command that did its work.
var errLateSuccess = errors.New("exit status 0 after the signal")

// parseRunLimit returns the limit that --time-limit and --hard-time-limit ask for.
func parseRunLimit(softText, hardText string, grace time.Duration) (runLimit, error) {
	const form = "%s %q: must be a duration of at least 1ms with its unit, such as 5m, or none"
	soft, err := parse.TimeLimit(softText)
	if err != nil {
		return runLimit{}, fail.Usage(form, "--time-limit", softText)
	}
	hard, err := parse.TimeLimit(hardText)
	if err != nil {
		return runLimit{}, fail.Usage(form, "--hard-time-limit", hardText)
	}
	if soft > 0 && hard > 0 {
		return runLimit{}, fail.Usage("give either --hard-time-limit or --time-limit. --grace sets how long a " +
			"program may run after the signal")
	}
	return runLimit{time: max(soft, hard), grace: max(grace, killAfter), isHard: hard > 0}, nil
}

// explainFailure returns the error of a program that has exceeded the limit, and has then ended in this way.
func (l runLimit) explainFailure(end error) error {
	return fmt.Errorf("the program exceeded its time limit of %v: %w", l.time, end)
}
