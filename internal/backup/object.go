package backup

import (
	"path"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
)

// Kind is the type of an object's contents.
type Kind uint8

const (
	KindRing    Kind = 1 // the keys of a run, wrapped for each recipient
	KindRows    Kind = 2
	KindBodies  Kind = 3
	KindSecrets Kind = 4
	KindSummary Kind = 5
)

const (
	// ObjectBytes is the size at which an object is closed. Objects are small enough to be sealed in one piece and
	// written with one request, so an interrupted run leaves no half uploads.
	ObjectBytes    = 4 << 20
	maxObjectBytes = 64 << 20
)

// Object is a manifest's entry for one object.
type Object struct {
	Kind    Kind
	Run, ID ID
	Size    int64
	Hash    [32]byte // SHA-256
	Group   uint16   // set for rows and bodies, and for the secrets and the summary of an [OlderGroup]

	// From and To give the log entries [From, To) whose live bodies an object of bodies contains. Lost counts the
	// bodies that are missing because no node could read them.
	From, To, Lost uint64
}

// ringOf returns the object with the keys of a run, without its size and hash. Every run writes that first.
func ringOf(run ID) Object { return Object{Kind: KindRing, Run: run, ID: run} }

// kindNames begin the names of the objects in the directory of a run.
var kindNames = [...]string{KindRing: "ring", KindRows: "rows", KindBodies: "bodies", KindSummary: "summary"}

func (o *Object) name() string {
	if o.Kind == KindSecrets {
		return secretsDir + o.Run.String() + "/" + o.ID.String()
	}
	return runDir + o.Run.String() + "/" + kindNames[o.Kind] + "-" + o.ID.String()
}

// objectNamed returns the kind, the run and the ID of the object that has a name, if an object can have it.
func objectNamed(name string) (o Object, ok bool) {
	if o.Run, ok = runOf(name); !ok {
		return o, false
	}
	id := name[strings.LastIndexByte(name, '/')+1:]
	if strings.HasPrefix(name, secretsDir) {
		o.Kind = KindSecrets
		return o, fromHex(o.ID[:], id)
	}
	kind, id, _ := strings.Cut(id, "-")
	if kind == "" || !slices.Contains(kindNames[:], kind) {
		return o, false
	}
	o.Kind = Kind(slices.Index(kindNames[:], kind))
	return o, fromHex(o.ID[:], id)
}

// dir returns the directory of the object's name.
func (o *Object) dir() string { return path.Dir(o.name()) + "/" }

// objectStore is the store id in the header of every object. Its name binds an object to its run.
var objectStore = atrest.StoreID{6}

var objectAAD = codec.PAE("sealmq/backup-object/v1")

// seal seals an object in place. Its content begins after room for the header.
func (o *Object) seal(rings *atrest.Rings, buffer []byte) ([]byte, error) {
	f, header, err := rings.Ring(atrest.RingMessages).NewFile(atrest.ModeRecord, objectStore, 0, o.name())
	if err != nil {
		return nil, err
	}
	return f.Seal(append(buffer[:0], header...), buffer[atrest.HeaderSize:], objectAAD), nil
}

// open opens an object in place.
func (o *Object) open(rings *atrest.Rings, file []byte) ([]byte, error) {
	f, err := rings.Ring(atrest.RingMessages).OpenFile(atrest.ModeRecord, objectStore, file, o.name())
	if err != nil {
		return nil, err
	}
	sealed := file[atrest.HeaderSize:]
	return f.Open(sealed[:0], sealed, objectAAD)
}

// Body is a body record with its position in its group's log.
type Body struct {
	Index  uint64
	Offset uint32
	Record []byte
}

// Append appends the encoding of b to dst.
func (b *Body) Append(dst []byte) []byte {
	return codec.AppendBytes(codec.AppendUvarint(codec.AppendUvarint(dst, b.Index), uint64(b.Offset)), b.Record)
}

// ReadBody reads what [Body.Append] wrote.
func ReadBody(r *codec.Reader) Body {
	return Body{Index: r.Uvarint(), Offset: uint32(r.Length(1<<31 - 1)), Record: r.Bytes(r.Len())}
}

// Secret is the key material that must be destroyed to erase a mailbox.
type Secret struct {
	Group          uint16
	Mailbox        [16]byte
	Number         uint64 // the mailbox's number; a mailbox recreated with the same ID has a new secret
	Generation     uint32
	Key            [32]byte
	KeyringVersion uint64 // 0 if the mailbox keeps no keyring for its owner
	Keyring        []byte
}

// Append appends the encoding of s to dst.
func (s *Secret) Append(dst []byte) []byte {
	dst = append(codec.AppendU16(dst, s.Group), s.Mailbox[:]...)
	dst = codec.AppendU32(codec.AppendUvarint(dst, s.Number), s.Generation)
	return codec.AppendBytes(codec.AppendUvarint(append(dst, s.Key[:]...), s.KeyringVersion), s.Keyring)
}

// ReadSecret reads what [Secret.Append] wrote.
func ReadSecret(r *codec.Reader) Secret {
	return Secret{r.U16(), r.Array16(), r.Uvarint(), r.U32(), r.Array32(), r.Uvarint(), r.Bytes(r.Len())}
}
