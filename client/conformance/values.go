package main

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// variables are the values that $name and ${name} stand for in the texts of a case.
type variables map[string]string

var variable = regexp.MustCompile(`^\$\w+$`)

// expand returns a value of the suite with its variables replaced and its bodies in base64. A text that is only a
// variable without a value stays as it is, so that match can give it one.
func (v variables) expand(value any) any {
	switch value := value.(type) {
	case string:
		return os.Expand(value, func(name string) string {
			if known, ok := v[name]; ok {
				return known
			}
			return "$" + name
		})
	case []any:
		all := make([]any, len(value))
		for i, item := range value {
			all[i] = v.expand(item)
		}
		return all
	case map[string]any:
		all := map[string]any{}
		for key, item := range value {
			if all[key] = v.expand(item); key == "body" {
				all[key] = base64.StdEncoding.EncodeToString(bodyOf(all[key]))
			}
		}
		return all
	}
	return value
}

// bodyOf returns the bytes of a body, which is a text, {"hex": DIGITS}, or {"lines": N} for that many numbered lines of
// 16 bytes.
func bodyOf(value any) (body []byte) {
	form, ok := value.(map[string]any)
	if !ok {
		return fmt.Append(nil, value)
	}
	if digits, ok := form["hex"].(string); ok {
		body, _ = hex.DecodeString(digits)
	}
	lines, _ := form["lines"].(float64)
	for i := range int(lines) {
		body = fmt.Appendf(body, "line %010d\n", i)
	}
	return body
}

// match returns an error unless got is what want describes. An object may have further fields, and an array may not
// have further items. {"below": N} stands for any lower number, and {"has": TEXT} for any text that contains it. A
// variable without a value takes the text at its place.
func (v variables) match(path string, got, want any) error {
	matches := false
	switch want := want.(type) {
	case map[string]any:
		if limit, ok := want["below"].(float64); ok {
			n, isNumber := got.(float64)
			matches = isNumber && n < limit
		} else if part, ok := want["has"].(string); ok {
			text, _ := got.(string)
			matches = strings.Contains(text, part)
		} else if object, ok := got.(map[string]any); ok {
			for key, item := range want {
				if err := v.match(path+"."+key, object[key], item); err != nil {
					return err
				}
			}
			return nil
		}
	case []any:
		if items, ok := got.([]any); ok && len(items) == len(want) {
			for i := range want {
				if err := v.match(fmt.Sprintf("%s[%d]", path, i), items[i], want[i]); err != nil {
					return err
				}
			}
			return nil
		}
	case string:
		text, isText := got.(string)
		if variable.MatchString(want) && text != "" {
			v[want[1:]] = text
			return nil
		}
		matches = isText && text == want
	default:
		matches = got == want
	}
	if !matches {
		return fmt.Errorf("%s is %.300s, want %.300s", path, fmt.Sprintf("%#v", got), fmt.Sprintf("%#v", want))
	}
	return nil
}
