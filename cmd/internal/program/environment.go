package program

import (
	"slices"
	"strings"
)

// ContextVariable names the context of a command.
const ContextVariable = "SEALMQ_CONTEXT"

// RemoveVariables returns an environment without the variables of these names. It ignores their case, as Windows does.
func RemoveVariables(environment []string, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(environment), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.ContainsFunc(names, func(unwanted string) bool { return strings.EqualFold(name, unwanted) })
	})
}
