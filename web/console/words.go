package console

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/wire"
)

// troubleWords has the troubles whose names do not speak for themselves.
var troubleWords = map[string]string{
	"no_progress": "nothing acknowledged", "no_key": "receivers lack a key", "too_old": "waiting too long",
	"dead_growing": "new dead letters", "handed_back": "retried for too long", "held_key": "held by a dead letter",
	"keys_ending": "keys expire", "order_gap": "gap in the order", "unsigned": "owner not signed",
	"signature_ending": "signature expires", "no_key_record": "no keys published", "paused": "sending paused",
	"failing": "all deliveries fail",
}

// reasonWords says why a message is a dead letter.
var reasonWords = map[string]string{
	"failures": "failed too often", "bad_seal": "damaged or forged", "verdict": "rejected by a receiver",
}

// wordsFrom returns a function that spells out a code. It falls back on the code itself, without its underscores.
func wordsFrom(table map[string]string) func(code any) string {
	return func(code any) string {
		name := fmt.Sprint(code)
		return cmp.Or(table[name], strings.ReplaceAll(name, "_", " "))
	}
}

// PlainDetail spells the settings in an event as commands do. The log has the names of JSON, and numbers for three
// of the values.
func (e event) PlainDetail() string {
	if e.Act != audit.MailboxSet {
		return e.Detail
	}
	pairs := strings.Split(e.Detail, " ")
	for i, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		if declared, ok := schema.ByName(name); ok {
			pairs[i] = declared.Name + "=" + value
		}
		number, err := strconv.ParseUint(value, 10, 64)
		if err == nil && (name == "pause" || name == "overflow" || name == "keys") {
			setting, _ := wire.ParseSetting(name)
			pairs[i] = name + "=" + wire.SettingValue{Setting: setting, Value: number}.Text()
		}
	}
	return strings.Join(pairs, " ")
}
