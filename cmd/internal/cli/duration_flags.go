package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/manage/parse"
)

// UseDurationParser makes the duration flags of a command and its subcommands accept what [parse.AnyDuration] does.
// Call it just before the command is executed, because it replaces the values of the declared flags.
func UseDurationParser(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if _, wrapped := f.Value.(durationValue); wrapped || f.Value.Type() != "duration" {
			return
		}
		f.Value = durationValue{f.Value}
		if f.DefValue == "0s" {
			f.DefValue = "0" // For a type that is not its own, pflag hides only this spelling of a zero default.
		}
	}
	cmd.PersistentFlags().VisitAll(wrap)
	cmd.Flags().VisitAll(wrap)
	for _, child := range cmd.Commands() {
		UseDurationParser(child)
	}
}

type durationValue struct{ pflag.Value }

func (v durationValue) Set(text string) error {
	d, err := parse.AnyDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}
