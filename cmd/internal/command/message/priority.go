package message

import (
	"errors"

	"github.com/sealmq/sealmq/client"
)

// priorityFlag is the value of --priority.
type priorityFlag client.Priority

func (f *priorityFlag) String() string { return client.Priority(*f).String() }
func (f *priorityFlag) Type() string   { return "string" }

func (f *priorityFlag) Set(name string) error {
	for p := client.PriorityLow; p <= client.PriorityUrgent; p++ {
		if p.String() == name {
			*f = priorityFlag(p)
			return nil
		}
	}
	return errors.New("the priority must be low, normal, high or urgent")
}
