package raftlog

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/codec"
)

// maxConfigurationBytes bounds the encoding of a configuration; a node costs a few dozen bytes in it.
const maxConfigurationBytes = 64 << 10

// errConfiguration means bytes that Raft would not have written as a configuration.
var errConfiguration = errors.New("invalid Raft configuration")

// parseConfiguration reads what raft.EncodeConfiguration writes, and nothing else. Raft's own decoder panics on
// malformed bytes and allocates for lengths that the input does not have, so it gets only bytes that this function
// accepts.
//
//	0x81 "Servers" array of (0x83 "Address" text "ID" text "Suffrage" small integer), in MessagePack
func parseConfiguration(b []byte) (raft.Configuration, error) {
	var c raft.Configuration
	if len(b) > maxConfigurationBytes {
		return c, errConfiguration
	}
	r := codec.NewReader(b)
	expectText(&r, "\x81\xa7Servers")
	servers := int(r.U8())
	switch {
	case servers&0xf0 == 0x90:
		servers &= 0x0f
	case servers == 0xdc:
		servers = int(r.U16())
	default:
		r.Fail(errConfiguration)
	}
	for i := 0; i < servers && r.Err() == nil; i++ {
		expectText(&r, "\x83\xa7Address")
		address := readPackedString(&r)
		expectText(&r, "\xa2ID")
		id := readPackedString(&r)
		expectText(&r, "\xa8Suffrage")
		suffrage := raft.ServerSuffrage(r.U8())
		if suffrage != raft.Voter && suffrage != raft.Nonvoter {
			r.Fail(errConfiguration)
		}
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: suffrage, ID: raft.ServerID(id), Address: raft.ServerAddress(address),
		})
	}
	if r.Done() != nil {
		return raft.Configuration{}, errConfiguration
	}
	return c, checkConfiguration(c)
}

// Replicas returns the voters and the non-voters of an applied configuration.
func Replicas(config []byte) (voters, others []string) {
	c, _ := parseConfiguration(config) // it was checked before it entered the log
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		} else {
			others = append(others, string(s.ID))
		}
	}
	return voters, others
}

// expectText reads len(text) bytes, and fails r unless they equal text.
func expectText(r *codec.Reader, text string) {
	if string(r.Take(len(text))) != text {
		r.Fail(errConfiguration)
	}
}

// readPackedString reads a MessagePack string of up to 65,535 bytes.
func readPackedString(r *codec.Reader) string {
	switch n := r.U8(); {
	case n&0xe0 == 0xa0:
		return string(r.Take(int(n & 0x1f)))
	case n == 0xd9:
		return string(r.Bytes8())
	case n == 0xda:
		return string(r.Bytes16(maxConfigurationBytes))
	}
	r.Fail(errConfiguration)
	return ""
}

// checkConfiguration returns an error if a configuration has no voter, or if a server's name or address is empty or
// duplicated, or a name is too long. Raft makes the same checks before it writes a configuration.
func checkConfiguration(c raft.Configuration) error {
	nodes, addresses, voters := make(map[raft.ServerID]bool), make(map[raft.ServerAddress]bool), 0
	for _, s := range c.Servers {
		if s.ID == "" || len(s.ID) > maxNodeBytes || s.Address == "" || nodes[s.ID] || addresses[s.Address] {
			return fmt.Errorf("%w: a node name or address is empty or duplicated", errConfiguration)
		}
		nodes[s.ID], addresses[s.Address] = true, true
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	if voters == 0 {
		return fmt.Errorf("%w: no voter", errConfiguration)
	}
	return nil
}
