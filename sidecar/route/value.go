package route

import "time"

// A Value is a part of a request that has been checked against its [Type]. All methods accept a nil Value, which
// stands for an absent one, and then return their zero value.
type Value struct {
	name   string
	text   string
	bytes  []byte
	number int64
	items  []Value
}

// Get returns a member of an Object or a Map, or nil if it is absent.
func (v *Value) Get(name string) *Value {
	for i := range v.Items() {
		if v.items[i].name == name {
			return &v.items[i]
		}
	}
	return nil
}

// Items returns the items of a List, or the members of an Object or a Map, in the order of the request.
func (v *Value) Items() []Value {
	if v == nil {
		return nil
	}
	return v.items
}

// Name returns the name of a member of an Object or a Map.
func (v *Value) Name() string {
	if v == nil {
		return ""
	}
	return v.name
}

// Text returns a String.
func (v *Value) Text() string {
	if v == nil {
		return ""
	}
	return v.text
}

// Bytes returns the decoded content of a value of the kind Bytes.
func (v *Value) Bytes() []byte {
	if v == nil {
		return nil
	}
	return v.bytes
}

// Int returns an Integer, the index of a String in [Type.Enum], or the result of [Type.Parse].
func (v *Value) Int() int64 {
	if v == nil {
		return 0
	}
	return v.number
}

// Bool returns a Boolean.
func (v *Value) Bool() bool { return v.Int() != 0 }

// Duration returns the result of a [Type.Parse] that reads a duration.
func (v *Value) Duration() time.Duration { return time.Duration(v.Int()) }
