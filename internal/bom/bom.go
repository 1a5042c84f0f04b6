// Package bom handles the byte order mark that some editors put at the beginning of a text file.
package bom

import "bytes"

// Trim returns UTF-8 text without its byte order mark.
func Trim(text []byte) []byte { return bytes.TrimPrefix(text, []byte("\ufeff")) }
