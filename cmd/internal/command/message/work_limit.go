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
	time  time.Duration // 0 for no limit
	grace time.Duration
}

// errLateSuccess is the end of a program that exits with 0 after its limit. A shell script with a trap does that,
// although the signal has killed the command that did its work.
var errLateSuccess = errors.New("exit status 0 after the signal")

// parseRunLimit returns the limit that --hard-time-limit asks for.
func parseRunLimit(text string, grace time.Duration) (runLimit, error) {
	limit, err := parse.TimeLimit(text)
	if err != nil {
		return runLimit{}, fail.Usage("--hard-time-limit %q: must be a duration of at least 1ms with its unit, such "+
			"as 5m, or none", text)
	}
	return runLimit{time: limit, grace: max(grace, killAfter)}, nil
}

// explainFailure returns the error of a program that has exceeded the limit, and has then ended in this way.
func (l runLimit) explainFailure(end error) error {
	return fmt.Errorf("the program exceeded its time limit of %v: %w", l.time, end)
}
