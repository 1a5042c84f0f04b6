package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/exactness"
)

// A run writes a part after so many bytes or so much time. That bounds what is written again after an interruption.
const (
	partBytes = 64 << 20
	partEvery = 10 * time.Second
)

// Options describe the backup that a run creates.
type Options struct {
	Cluster    [16]byte
	Groups     int // number of groups, including the control group
	Secret     [32]byte
	Recipients []string
	Point      ID
	After      uint64    // the backup gets a higher number than this, whatever the destination contains
	Fresh      time.Time // objects of runs before this time are not reused
	Damaged    []string  // files that must not be reused, named as in a [Damage]
	Ledger     Ledger    // the ledger as of Point
	Lost       []uint16  // the mail groups to take from an earlier backup
	// Checked is the time of the previous backup. The run repeats the checks of the destination that have become due
	// since. The zero time makes it check everything.
	Checked time.Time
	// OldestSecrets is the result of [Run.EndSecrets] after that backup.
	OldestSecrets time.Time
	// Pace is called before each object is written, and may block to limit the rate.
	Pace func(ctx context.Context, bytes int) error
}

// Run creates one backup. A single goroutine supplies rows, bodies and secrets, and the run encrypts and writes them in
// the background.
type Run struct {
	o      Options
	series *Series
	signer atrest.Signer
	rings  *atrest.Rings
	list   List
	// previous has the secrets of the newest backup before this one, if there is one.
	previous *List

	exactness exactness.Code

	// What can be built on: the newest backup and the parts of runs after it, the newest first. They have only objects
	// that may be used again.
	earlier      []*List
	earlierRows  map[ID]Object
	earlierRings map[ID]Object // by run
	protected    map[ID]bool   // the runs whose objects the newest backup has

	ctx     context.Context // ends with the first write that fails
	cancel  func()
	writes  *errgroup.Group
	buffers chan []byte
	objects []*Object // in the order of the list; a write sets size and hash
	busy    int       // see worked

	mu     sync.Mutex
	ring   Object
	part   List // written, and in no part yet
	parts  int
	parted time.Time
}

// Begin starts a run. The caller must close it.
func Begin(ctx context.Context, store destination.Store, o Options) (*Run, error) {
	roots, recipients, err := parseRecipients(o.Recipients)
	if err != nil {
		return nil, err
	}
	r := &Run{
		o: o, series: newSeries(store, o.Cluster, SignerOf(o.Secret)), signer: atrest.NewSigner(o.Secret),
		list: List{
			Run: NewID(o.Point.Time()), Point: o.Point, Ledger: uint64(len(o.Ledger.Entries)), Recipients: recipients,
		},
		earlierRows: map[ID]Object{}, earlierRings: map[ID]Object{}, buffers: make(chan []byte, inFlight+1),
		protected: map[ID]bool{}, parted: time.Now(),
	}
	r.part = r.list
	if err := r.readEarlier(ctx); err != nil {
		return nil, err
	}
	for _, group := range o.Lost {
		if err := r.keepLostGroup(ctx, group); err != nil {
			return nil, err
		}
	}
	if err := r.writeRing(ctx, roots); err != nil {
		return nil, err
	}
	// The rows of the backup have the ledger too. An entry that cannot be written is reported by whoever calls
	// ShipLedger, and is no reason to go without a backup.
	if entries := uint64(len(o.Ledger.Entries)); entries > o.Ledger.Shipped || entries > 0 && r.isDue(ledgerPhase) {
		ShipLedger(ctx, store, o.Cluster, o.Secret, o.Ledger)
	}
	ctx, r.cancel = context.WithCancel(ctx)
	r.writes, r.ctx = errgroup.WithContext(ctx)
	r.writes.SetLimit(inFlight)
	return r, nil
}

// Close cancels the run's pending writes and waits for them to stop.
func (r *Run) Close() {
	r.cancel()
	r.writes.Wait()
}

// readEarlier finds out what the run can build on.
func (r *Run) readEarlier(ctx context.Context) error {
	newest, err := r.readNewest(ctx)
	if err != nil {
		return err
	}
	// An object whose lock is half over is written again. Otherwise rows that never change would lose their lock.
	lock, err := r.series.store.Lock(ctx)
	if err != nil {
		return err
	}
	if half := r.list.Time().Add(-lock / 2); lock > 0 && half.After(r.o.Fresh) {
		r.o.Fresh = half
	}
	for _, ring := range newest.of(KindRing, 0) {
		r.protected[ring.Run] = true
	}
	r.previous = newest.Only(func(o *Object) bool { return o.Kind == KindSecrets })
	r.list.Number = max(newest.Number, r.o.After) + 1
	r.buildOnParts(ctx)
	// An older backup may need files that were damaged and have been replaced since, which nobody remembers.
	if newest.Number >= r.o.After {
		r.buildOn(newest)
	}
	return context.Cause(ctx)
}

// buildOnParts takes in what unfinished runs have written since the last backup. A part that cannot be read costs only
// the time to write its objects again.
func (r *Run) buildOnParts(ctx context.Context) {
	var last ID
	finished := map[ID]bool{}
	for _, name := range r.series.numbered(listDir) {
		last = runOfList(name)
		finished[last] = true
	}
	useless := 0
	for _, name := range slices.Backward(r.series.files.otherNames()) {
		if run, ok := runOf(name); !ok || !isPart(name) || run.compare(last) <= 0 || finished[run] || r.misdated(run) {
			continue
		}
		if part, err := r.series.readList(ctx, name); err == nil {
			r.buildOn(part)
		} else if useless++; useless == strayReads {
			return
		}
	}
}

// sound reports whether an object is still there, and was not found damaged.
func (r *Run) sound(o *Object) bool {
	return r.series.present(o) == nil && !slices.Contains(r.o.Damaged, o.name())
}

// buildOn takes in the objects of a list that are sound, and that exactly the present recipients can open.
func (r *Run) buildOn(l *List) {
	if !slices.Equal(l.Recipients, r.list.Recipients) {
		return
	}
	for _, o := range l.of(KindRing, 0) {
		if r.sound(&o) && !o.Run.Time().Before(r.o.Fresh) && !r.misdated(o.Run) {
			r.earlierRings[o.Run] = o
		}
	}
	for _, g := range l.OlderGroups() { // The point of the list says nothing about their logs.
		l.Objects = slices.DeleteFunc(l.Objects, func(o Object) bool { return o.Group == g.Group })
	}
	l.Objects = slices.DeleteFunc(l.Objects, func(o Object) bool {
		_, opens := r.earlierRings[o.Run]
		return !opens || o.Lost > 0 || !r.sound(&o)
	})
	for _, o := range l.Objects {
		if o.Kind == KindRows {
			r.earlierRows[o.ID] = o
		}
	}
	r.earlier = append(r.earlier, l)
}

// misdated reports whether an earlier run has a later time than this one, because the cluster's time was set back.
func (r *Run) misdated(earlier ID) bool { return earlier.Time().After(r.list.Time()) }

// Stretches returns a group's body objects that the run can reuse, in log order and without overlaps. inLog reports
// whether the group's log contains a point. If it does not, the log may have diverged, and the objects written at that
// point are not reused.
func (r *Run) Stretches(group uint16, inLog func(point [16]byte) (bool, error)) (all []Object, err error) {
	for _, l := range r.earlier {
		if same, err := inLog(l.Point); err != nil {
			return nil, err
		} else if !same {
			continue
		}
		for _, o := range l.of(KindBodies, group) {
			i, _ := slices.BinarySearchFunc(all, o, func(a, b Object) int { return cmp.Compare(a.From, b.From) })
			if (i == 0 || all[i-1].To <= o.From) && (i == len(all) || o.To <= all[i].From) {
				all = slices.Insert(all, i, o)
			}
		}
	}
	return all, nil
}

// Keep adds an object of an earlier run to this backup. Bodies must be kept and written in log order.
func (r *Run) Keep(o Object) {
	if ring, first := r.earlierRings[o.Run]; first {
		delete(r.earlierRings, o.Run)
		r.objects = append(r.objects, &ring)
	}
	r.objects = append(r.objects, &o)
}

func (r *Run) writeRing(ctx context.Context, roots []atrest.Root) (err error) {
	if r.rings, err = atrest.NewRings(roots[0]); err != nil {
		return err
	}
	if err := r.rings.SetRoots(roots...); err != nil {
		return err
	}
	file, err := r.rings.Marshal()
	if err != nil {
		return err
	}
	r.ring = ringOf(r.list.Run)
	r.objects = append(r.objects, &r.ring)
	return r.put(ctx, &r.ring, file)
}

func (r *Run) put(ctx context.Context, o *Object, file []byte) error {
	var lockUntil time.Time
	if o.Kind == KindSecrets {
		lockUntil = o.Run.Time().Add(SecretsLife)
	}
	sum := sha256.New()
	hashBeside(sum, file)
	o.Size, o.Hash = int64(len(file)), [32]byte(sum.Sum(nil))
	if o.Size > maxObjectBytes {
		return fmt.Errorf("an object of %d bytes is too large", o.Size)
	}
	return r.series.store.Put(ctx, r.series.prefix+o.name(), file, lockUntil)
}

func (r *Run) putList(ctx context.Context, name string, l *List) error {
	name = r.series.prefix + name
	return r.series.store.Put(ctx, name, r.signer.Sign(name, l.append(nil)), time.Time{})
}

// buffer returns memory to append the content of an object to.
func (r *Run) buffer() []byte {
	select {
	case b := <-r.buffers:
		return b[:atrest.HeaderSize]
	default:
		return make([]byte, atrest.HeaderSize)
	}
}

func (r *Run) release(buffer []byte) {
	select {
	case r.buffers <- buffer:
	default:
	}
}

// write seals and writes an object in the background. It takes over the buffer.
func (r *Run) write(o Object, buffer []byte) error {
	if err := r.o.Pace(r.ctx, len(buffer)); err != nil {
		return err
	}
	o.Run = r.list.Run
	if o.Kind == KindSummary {
		o.ID = summaryID(o.Run, r.exactness)
	} else if o.Kind != KindRows {
		o.ID = NewID(r.list.Time())
	}
	r.objects = append(r.objects, &o)
	r.writes.Go(func() error {
		file, err := o.seal(r.rings, buffer)
		if err == nil {
			err = r.put(r.ctx, &o, file)
		}
		if err != nil {
			return err
		}
		r.release(file)
		if name, part := r.written(o); part != nil {
			return r.putList(r.ctx, name, part)
		}
		return nil
	})
	return context.Cause(r.ctx)
}

// written notes that an object is at the destination, and returns a part if it is time for one.
func (r *Run) written(o Object) (name string, _ *List) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.part.Objects = append(r.part.Objects, o)
	if bytes, _ := r.part.Bytes(); bytes < partBytes && time.Since(r.parted) < partEvery {
		return "", nil
	}
	part := r.part
	part.Objects = append(part.Objects, r.ring)
	r.part.Objects, r.parts, r.parted = nil, r.parts+1, time.Now()
	return partName(part.Run, r.parts), &part
}

// Finish writes the summary, checks that the destination has all objects, then writes the manifest and reads it back.
// It refuses a backup that lacks a group.
func (r *Run) Finish(ctx context.Context, s *Summary) (*List, error) {
	for group := range uint16(r.o.Groups) {
		hasRows := func(o *Object) bool { return o.Kind == KindRows && o.Group == group }
		if int(group) >= len(s.Digests) || !slices.ContainsFunc(r.objects, hasRows) {
			return nil, fmt.Errorf("the backup is incomplete: it lacks group %d", group)
		}
	}
	s.LedgerKey = r.o.Ledger.Key
	if err := cmp.Or(r.write(Object{Kind: KindSummary}, s.append(r.buffer())), r.writes.Wait()); err != nil {
		return nil, err
	}
	if err := r.listWritten(ctx); err != nil {
		return nil, err
	}
	for _, o := range r.objects {
		r.list.Objects = append(r.list.Objects, *o)
	}
	if err := r.series.checkPresent(ctx, r.list.Objects); spoilt(err) {
		return nil, fmt.Errorf("the destination lost an object that it had accepted: %w", err)
	} else if err != nil {
		return nil, err
	}
	if err := r.putList(ctx, r.list.name(), &r.list); err != nil {
		return nil, err
	}
	return r.series.readList(ctx, r.list.name())
}
