package backup

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup/position"
)

// Names below CLUSTER/SIGNER/:
//
//	init-ID             written when backups are set up; also what tries the destination out, if that stays
//	former-signer       names the signer of the cluster that this one has replaced
//	list/NUMBER-RUN     a backup
//	run/RUN/KIND-ID     an object
//	run/RUN/part-N      what an unfinished run has written since its last part
//	secrets/RUN/ID      secrets, apart from the rest because they go sooner
//	ledger/NUMBER-ID    an entry of the ledger
const (
	initPrefix = "init-"
	formerFile = "former-signer"
	listDir    = "list/"
	runDir     = "run/"
	secretsDir = "secrets/"
	ledgerDir  = "ledger/"
)

// ID identifies a run, a point or an object. The IDs of runs and points begin with a timestamp.
type ID [16]byte

// NewID returns a random ID that begins with the given time.
func NewID(at time.Time) (id ID) {
	binary.BigEndian.PutUint64(id[:], uint64(at.UnixMilli()))
	rand.Read(id[8:])
	return id
}

// Time returns the timestamp in the ID.
func (id ID) Time() time.Time { return time.UnixMilli(int64(binary.BigEndian.Uint64(id[:]))) }

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// timePrefix returns the beginning that the names of all IDs with the same time share.
func (id ID) timePrefix() string { return hex.EncodeToString(id[:8]) }

func (id ID) compare(other ID) int { return bytes.Compare(id[:], other[:]) }

// Signer is the public key that verifies a cluster's backups. A restored cluster has a new signer.
type Signer [32]byte

// SignerOf derives the signer from a cluster's secret.
func SignerOf(secret [32]byte) Signer { return atrest.NewSigner(secret).Public() }

// ParseSigner parses the output of [Signer.String].
func ParseSigner(text string) (s Signer, err error) {
	if !fromHex(s[:], strings.ToLower(strings.TrimSpace(text))) {
		err = errors.New("a signer must be 64 hexadecimal digits")
	}
	return s, err
}

func (s Signer) String() string { return hex.EncodeToString(s[:]) }

const hexDigits = "0123456789abcdef"

// fromHex fills dst, and reports whether text is exactly its lower-case hexadecimal form. It allocates nothing, because
// a prune calls it for millions of names.
func fromHex(dst []byte, text string) bool {
	if len(text) != hex.EncodedLen(len(dst)) {
		return false
	}
	for i := range dst {
		high, low := strings.IndexByte(hexDigits, text[2*i]), strings.IndexByte(hexDigits, text[2*i+1])
		if high < 0 || low < 0 {
			return false
		}
		dst[i] = byte(high<<4 | low)
	}
	return true
}

func prefixOf(cluster [16]byte, s Signer) string { return fmt.Sprintf("%x/%s/", cluster, s) }

func numberedName(dir string, number uint64, id ID) string {
	return fmt.Sprintf("%s%010d-%s", dir, number, id)
}

// numberOf returns the number in the name of a list or of an entry of the ledger, 0 for any other name.
func numberOf(dir, name string) uint64 {
	digits, rest, _ := strings.Cut(strings.TrimPrefix(name, dir), "-")
	number, _ := strconv.ParseUint(digits, 10, 64)
	var id ID
	if !fromHex(id[:], rest) || numberedName(dir, number, id) != name {
		return 0
	}
	return number
}

// runOf returns the run in the name of an object or a part.
func runOf(name string) (run ID, ok bool) {
	rest, ok := strings.CutPrefix(name, runDir)
	if !ok {
		rest, ok = strings.CutPrefix(name, secretsDir)
	}
	text, file, inDir := strings.Cut(rest, "/")
	ok = ok && inDir && !strings.Contains(file, "/") && fromHex(run[:], text)
	return run, ok
}

func partName(run ID, n int) string { return fmt.Sprintf("%s%s/part-%d", runDir, run, n) }

func isPart(name string) bool { return strings.Contains(name, "/part-") }

func isRing(name string) bool { return strings.Contains(name, "/ring-") }

// Head is the position of a destination.
type Head = position.Head

// ParseHead parses BACKUP.LEDGER or BACKUP.
func ParseHead(text string) (h Head, err error) {
	backup, ledger, both := strings.Cut(strings.TrimSpace(text), ".")
	if h.Backup, err = strconv.ParseUint(backup, 10, 64); err == nil && both {
		h.Ledger, err = strconv.ParseUint(ledger, 10, 64)
	}
	if err != nil {
		return h, errors.New("a head must look like 17.4, which means backup 17 with 4 ledger entries")
	}
	return h, nil
}
