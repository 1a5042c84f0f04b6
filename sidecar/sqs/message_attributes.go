package sqs

import (
	"crypto/md5"
	"encoding/hex"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
)

const (
	maxMessageAttributes = 10
	maxAttributeName     = 256 // also of a data type

	typeString = "String"
	typeNumber = "Number"
	typeBinary = "Binary"

	// traceAttribute is the only system attribute that a sender can set.
	traceAttribute = "AWSTraceHeader"
	maxTraceBytes  = 4096
)

// attributeValue is the value of a message attribute or of a message system attribute.
type attributeValue struct {
	DataType    string
	StringValue string
	BinaryValue []byte

	// Amazon reserves the lists without implementing them. Some SDKs send them empty.
	StringListValues []string
	BinaryListValues [][]byte
}

// baseType returns the data type without its custom label: "Number" for "Number.float".
func (v *attributeValue) baseType() string {
	base, _, _ := strings.Cut(v.DataType, ".")
	return base
}

// check returns an error unless Amazon would accept the value. The error never contains the value.
func (v *attributeValue) check(name string) error {
	invalid := func(problem string) error {
		return errInvalidParameterValue.errorf("the attribute %s %s", shown(name), problem)
	}
	base := v.baseType()
	switch {
	case len(v.StringListValues) > 0 || len(v.BinaryListValues) > 0:
		return errUnsupportedOperation.errorf("the attribute %s has a list, which SQS does not support. Use "+
			"StringValue or BinaryValue", shown(name))
	case base != typeString && base != typeNumber && base != typeBinary, v.DataType == base+".":
		return invalid("must have the DataType String, Number or Binary, optionally with a dot and a label")
	case utf8.RuneCountInString(v.DataType) > maxAttributeName || !isText([]byte(v.DataType)):
		return invalid("has a DataType with more than 256 characters, or with a control character")
	case base == typeBinary && (len(v.BinaryValue) == 0 || v.StringValue != ""):
		return invalid("must have a BinaryValue that is not empty, and no StringValue")
	case base != typeBinary && (v.StringValue == "" || len(v.BinaryValue) > 0):
		return invalid("must have a StringValue that is not empty, and no BinaryValue")
	case base == typeNumber && !isNumber(v.StringValue):
		return invalid("must be a number with at most 38 significant digits, and between 1e-128 and 1e126")
	case !isText([]byte(v.StringValue)):
		return invalid("has a character that SQS does not allow. Use the DataType Binary")
	}
	return nil
}

var decimal = regexp.MustCompile(`^[+-]?(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d{1,9}))?$`)

// isNumber reports whether s is a value of the data type Number.
func isNumber(s string) bool {
	parts := decimal.FindStringSubmatch(s)
	if parts == nil || parts[1] == "" && parts[2] == "" {
		return false
	}
	digits := strings.TrimLeft(parts[1]+parts[2], "0")
	exponent, _ := strconv.Atoi(parts[3])
	exponent += len(digits) - len(parts[2]) - 1 // of the first significant digit
	digits = strings.TrimRight(digits, "0")
	return digits == "" || len(digits) <= 38 && exponent >= -128 && (exponent < 126 || exponent == 126 && digits == "1")
}

// messageAttributes are the attributes or the system attributes of a message, by name.
type messageAttributes map[string]attributeValue

// check returns an error unless Amazon would accept the attributes of a message.
func (all messageAttributes) check() error {
	count := 0
	for name := range all {
		if !isFieldAttribute(name) && !isTraceAttribute(name) && name != inboxKeyAttribute {
			count++
		}
	}
	if count > maxMessageAttributes {
		return errInvalidParameterValue.errorf("the message has %d attributes, but the maximum is %d", count,
			maxMessageAttributes)
	}
	for name, v := range all {
		if !isAttributeName(name) && name != inboxKeyAttribute {
			return errInvalidParameterValue.errorf("%s is not a valid name for a message attribute. Use up to %d "+
				"letters, digits, '_' and '-', with single dots between them, and do not begin with AWS. or Amazon.",
				shown(name), maxAttributeName)
		}
		if err := v.check(name); err != nil {
			return err
		}
	}
	return nil
}

func isAttributeName(name string) bool {
	invalid := func(c rune) bool { return notInShortName(c) && !unicode.IsLetter(c) }
	for part := range strings.SplitSeq(name, ".") {
		if part == "" || strings.ContainsFunc(part, invalid) {
			return false
		}
	}
	first, _, dotted := strings.Cut(name, ".")
	reserved := dotted && (strings.EqualFold(first, "aws") || strings.EqualFold(first, "amazon"))
	return utf8.RuneCountInString(name) <= maxAttributeName && !reserved
}

// checkSystem is check for the system attributes of a message.
func (all messageAttributes) checkSystem() error {
	for name, v := range all {
		switch {
		case name != traceAttribute:
			return errInvalidParameterValue.errorf("%s is not a message system attribute that can be sent. The only "+
				"one is %s", shown(name), traceAttribute)
		case v.DataType != typeString || len(v.StringValue) > maxTraceBytes:
			return errInvalidParameterValue.errorf("the system attribute %s must be a String of at most %d bytes",
				name, maxTraceBytes)
		}
		if err := v.check(name); err != nil {
			return err
		}
	}
	return nil
}

// size returns the bytes that the attributes add to the size of their message.
func (all messageAttributes) size() (n int) {
	for name, v := range all {
		valueBytes := len(v.StringValue) + len(v.BinaryValue)
		isAdded := isTraceAttribute(name) || name == inboxKeyAttribute // A forwarded message must still fit.
		if !isAdded || valueBytes > envelope.MaxHeadersBytes {
			n += len(name) + len(v.DataType) + valueBytes
		}
	}
	return n
}

// checksum returns the MD5 with which SDKs verify the attributes, or "" if there are none. It protects nothing: the
// protocol requires it.
func (all messageAttributes) checksum() string {
	if len(all) == 0 {
		return ""
	}
	const stringTransport, binaryTransport = 1, 2
	b := make([]byte, 0, all.size()+13*len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		v := all[name]
		b = appendCounted(appendCounted(b, name), v.DataType)
		if v.baseType() == typeBinary {
			b = appendCounted(append(b, binaryTransport), v.BinaryValue)
		} else {
			b = appendCounted(append(b, stringTransport), v.StringValue)
		}
	}
	return checksum(b)
}

// warnOfJavaOrder warns if the SDK for Java would compute another checksum for attributes with these names. It sorts
// them by UTF-16 units, and other SDKs by code points.
func (c *call) warnOfJavaOrder(names iter.Seq[string]) {
	var wide []string // The two orders agree on characters below the surrogates.
	for name := range names {
		if strings.ContainsFunc(name, func(r rune) bool { return r >= 0xD800 }) {
			wide = append(wide, name)
		}
	}
	slices.Sort(wide)
	byUnits := func(a, b string) int { return slices.Compare(utf16.Encode([]rune(a)), utf16.Encode([]rune(b))) }
	if !slices.IsSortedFunc(wide, byUnits) {
		c.warnings.Warn("a message has attribute names that Java sorts differently, so its SDK rejects the " +
			"checksum of every answer with that message. Use ASCII names")
	}
}

func appendCounted[S string | []byte](dst []byte, s S) []byte {
	return append(codec.AppendU32(dst, uint32(len(s))), s...)
}

func checksum(b []byte) string {
	sum := md5.Sum(b)
	return hex.EncodeToString(sum[:])
}
