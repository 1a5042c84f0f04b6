package access

import (
	"iter"
	"strings"
)

// A token is a string with its quotes, a word without quotes, a line break or a punctuation mark of a TOML text.
type token struct {
	text     string
	line     int  // on which it begins
	isSpaced bool // a space or a comment precedes it
}

const punctuation = "[]{}=,.\n"

func isPunctuation(c byte) bool { return strings.IndexByte(punctuation, c) >= 0 }

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' }

// scanTokens returns the tokens of a text, without its comments and spaces. It accepts any text. As far as that is
// valid TOML, its strings and comments end where those of the TOML library do.
func scanTokens(text string) iter.Seq[token] {
	return func(yield func(token) bool) {
		for rest, line, isSpaced := text, 1, false; rest != ""; {
			next := rest[:measureToken(rest)]
			isSkipped := next[0] == '#' || isSpace(next[0])
			if !isSkipped && !yield(token{next, line, isSpaced}) {
				return
			}
			isSpaced = isSkipped
			rest = rest[len(next):]
			line += strings.Count(next, "\n")
		}
	}
}

// measureToken returns the length of the token, the comment or the spaces with which a text begins.
func measureToken(text string) int {
	end := -1
	switch first := text[0]; {
	case first == '"' || first == '\'':
		return measureString(text)
	case isSpace(first):
		return len(text) - len(strings.TrimLeft(text, " \t\r"))
	case first == '#':
		end = strings.IndexByte(text, '\n')
	case isPunctuation(first):
		return 1
	default:
		end = strings.IndexAny(text, punctuation+"#\"' \t\r")
	}
	if end < 0 {
		return len(text)
	}
	return end
}

// measureString returns the length of the string with which a text begins.
func measureString(text string) int {
	quote := text[:1]
	delimiter := strings.Repeat(quote, 3)
	if !strings.HasPrefix(text, delimiter) {
		delimiter = quote
	}
	for i := len(delimiter); i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote == `"`:
			i++
		case text[i] == '\n' && delimiter == quote:
			return i
		case text[i] != quote[0]:
		case delimiter == quote:
			return i + 1
		case strings.HasPrefix(text[i:], delimiter): // Further quotes belong to the string.
			return len(text) - len(strings.TrimLeft(text[i:], quote))
		}
	}
	return len(text)
}

// unquote returns the text of a token without its quotes. It leaves escapes as they are.
func (t token) unquote() string { return strings.Trim(t.text, `"'`) }
