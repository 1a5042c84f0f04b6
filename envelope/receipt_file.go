package envelope

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// MaxReceiptBytes is the length of the longest file that [ParseReceipt] reads.
const MaxReceiptBytes = 64 << 10

// The types of the PEM blocks in a receipt file.
const (
	blockReceipt = "SEALMQ RECEIPT"
	blockLineage = "SEALMQ RECEIPT LINEAGE"
	blockSalt    = "SEALMQ RECEIPT SALT"
)

// Marshal returns the receipt as a text file in PEM format.
func (r *Receipt) Marshal() []byte {
	file := pem.EncodeToMemory(&pem.Block{Type: blockReceipt, Bytes: r.signed})
	if steps := r.keys.Steps; len(steps) > 0 {
		keys := slices.Concat(steps[len(steps)-1].To[:], r.keys.Marshal())
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: blockLineage, Bytes: keys})...)
	}
	if r.salt != nil {
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: blockSalt, Bytes: r.salt})...)
	}
	return file
}

// ParseReceipt parses the result of [Receipt.Marshal], and verifies that the receipt is intact. It does not check whose
// key has signed it: call [Receipt.VerifySigner] before you rely on it.
//
// Changes of white space and of the text encoding, such as editors and mail programs make, do not matter. Any other
// text in the file is an error, because a reader could mistake it for a part of the signed statement.
func ParseReceipt(file []byte) (*Receipt, error) {
	blocks, err := readBlocks(file)
	if err != nil {
		return nil, malformed("receipt", err)
	}
	r, err := parseSignedReceipt(blocks[blockReceipt])
	if err != nil {
		return nil, err
	}
	if salt, ok := blocks[blockSalt]; ok {
		if len(salt) != receiptSaltBytes || hashSalt(salt) != r.saltHash {
			return nil, malformed("receipt", errors.New("the salt is damaged or belongs to another receipt"))
		}
		r.salt = salt
	}
	if keys, ok := blocks[blockLineage]; ok {
		if len(keys) >= 32 {
			r, err = r.WithLineage(keys[32:], [32]byte(keys))
		}
		if len(keys) < 32 || err != nil {
			return nil, malformed("receipt", errors.New("the lineage is damaged or belongs to another identity"))
		}
	}
	return r, nil
}

// readBlocks returns the content of a receipt file's blocks by their type. Package pem is not used, because it silently
// skips a damaged block.
func readBlocks(file []byte) (map[string][]byte, error) {
	if len(file) > MaxReceiptBytes {
		return nil, errors.New("the file is too large for a receipt")
	}
	file, err := textfile.Decode("", file)
	if err != nil {
		return nil, err
	}
	text := withoutSpace(string(file))
	if text == "" {
		return nil, errors.New("the file is empty")
	}
	if !strings.Contains(text, pemBoundary("BEGIN", blockReceipt)) {
		return nil, fmt.Errorf("the file does not contain the line -----BEGIN %s-----", blockReceipt)
	}
	blocks, kinds := map[string][]byte{}, []string{blockReceipt, blockLineage, blockSalt}
	for text != "" {
		i := slices.IndexFunc(kinds,
			func(kind string) bool { return strings.HasPrefix(text, pemBoundary("BEGIN", kind)) })
		if i < 0 {
			return nil, errors.New("the file has other text outside the BEGIN and END lines")
		}
		kind := kinds[i]
		encoded, rest, ended := strings.Cut(text[len(pemBoundary("BEGIN", kind)):], pemBoundary("END", kind))
		content, err := base64.StdEncoding.Strict().DecodeString(encoded)
		switch _, twice := blocks[kind]; {
		case twice:
			return nil, fmt.Errorf("the file has more than one block %s", kind)
		case !ended:
			return nil, fmt.Errorf("the block %s has no END line, so the file may be truncated", kind)
		case err != nil:
			return nil, fmt.Errorf("the block %s is not valid base64", kind)
		}
		blocks[kind], text = content, rest
	}
	return blocks, nil
}

// pemBoundary returns the BEGIN or END line of a PEM block, without its spaces.
func pemBoundary(edge, kind string) string { return "-----" + edge + withoutSpace(kind) + "-----" }

func withoutSpace(text string) string { return strings.Join(strings.Fields(text), "") }
