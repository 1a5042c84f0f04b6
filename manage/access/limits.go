package access

import "fmt"

// The limits of an access file. The TOML library keeps several copies of the text and of the whole name of every key,
// and two maps for an inline table, so it must see no text that exceeds them. Together they keep the heap below what is
// left of 1 GiB of address space, of which the Go runtime reserves three quarters.
const (
	mostFileBytes = 16 << 20
	// mostContentBytes limits the text without its comments and repeated spaces.
	mostContentBytes = 6 << 20
	mostLines        = 1 << 19
	// mostValueBytes limits a string or a word as it is written.
	mostValueBytes = 1024
	// mostKeyParts and mostKeyBytes limit the whole name of a key, which includes those of its tables. The longest
	// valid name is service.NAME.grants.actions.
	mostKeyParts = 5
	mostKeyBytes = 112
	// mostDepth limits the lists and the inline tables within each other.
	mostDepth = 6
	// mostKeys limits the different whole names, mostTables the tables, and mostItems all keys and values.
	mostKeys   = 65_536
	mostTables = 70_000
	mostItems  = 400_000
	// mostRules limits the grants, and also the titles. A cluster stores no more grants.
	mostRules = 65_536
)

// An outline follows the keys and the nesting of a TOML text, and counts what the TOML library would store.
type outline struct {
	table     keyName   // of the last header
	key       keyName   // the key that is being read, or whose value is
	open      []opening // the lists and inline tables that have not ended
	inKey     bool
	inHeader  bool
	needsPart bool // a part of the key comes next

	keys          map[string]bool
	tables, items int
}

// A keyName is the whole name of a key as it is written.
type keyName struct {
	text  string
	parts int
}

// An opening is the beginning of a list or an inline table.
type opening struct {
	key     keyName
	isTable bool
}

// checkLimits reports whether the text is within the limits. Otherwise it notes where the first one is exceeded.
func (d *document) checkLimits() bool {
	o := &outline{keys: map[string]bool{}}
	o.beginKey(keyName{})
	for t := range scanTokens(d.text) {
		o.addToken(t.text)
		if excess := o.describeExcess(); excess != "" {
			d.reportProblem(t.line, "%s", excess)
			return false
		}
	}
	return true
}

// describeExcess says which limit the text has exceeded so far, or returns "".
func (o *outline) describeExcess() string {
	const tooMany = "the file has more than %d %s: use patterns for services and mailboxes"
	switch {
	case len(o.open) > mostDepth || o.key.parts > mostKeyParts:
		return `this is nested too deeply, or lacks quotes. A name with a dot needs them, as in [service."eu.shop"]`
	case len(o.key.text) > mostKeyBytes:
		return fmt.Sprintf("the name of this key, with those of its tables, is longer than %d bytes", mostKeyBytes)
	case len(o.keys) > mostKeys:
		return fmt.Sprintf(tooMany, mostKeys, "different keys")
	case o.tables > mostTables:
		return fmt.Sprintf(tooMany, mostTables, "tables")
	case o.items > mostItems:
		return fmt.Sprintf(tooMany, mostItems, "keys and values")
	}
	return ""
}

// addToken takes the next token of the text. It lets syntax errors pass, because the TOML library stops at the first.
func (o *outline) addToken(text string) {
	switch {
	case !isPunctuation(text[0]):
		o.addWord(text)
	case text == "\n" && len(o.open) == 0:
		o.inHeader = false
		o.beginKey(o.table)
	case text == "." && o.inKey:
		o.needsPart = true
		if o.key.text != "service" { // Most headers begin with this one table.
			o.tables++
		}
	case text == "=":
		o.inKey = false
	case text == "[" && o.inKey && len(o.open) == 0:
		o.inHeader = true
		o.beginKey(keyName{})
	case text == "]" && o.inHeader:
		o.table, o.inHeader, o.inKey = o.key, false, false
		o.tables++
	case text == "[" || text == "{":
		o.items++
		if text == "{" {
			o.tables++
		}
		o.open = append(o.open, opening{o.key, text == "{"})
		o.beginItem()
	case text == "," && len(o.open) > 0:
		o.beginItem()
	case (text == "]" || text == "}") && len(o.open) > 0:
		o.open, o.inKey = o.open[:len(o.open)-1], false
	}
}

// addWord takes a part of a key, or a value.
func (o *outline) addWord(text string) {
	o.items++
	if !o.inKey || !o.needsPart {
		return
	}
	if o.key.parts > 0 {
		text = "." + text
	}
	o.key = keyName{o.key.text + text, o.key.parts + 1}
	o.keys[o.key.text] = true
	o.needsPart = false
}

// beginKey starts a key below a table.
func (o *outline) beginKey(table keyName) { o.key, o.inKey, o.needsPart = table, true, true }

// beginItem starts the next item of the innermost list or inline table.
func (o *outline) beginItem() {
	inner := o.open[len(o.open)-1]
	o.beginKey(inner.key)
	o.inKey = inner.isTable
}
