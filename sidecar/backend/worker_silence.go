package backend

import (
	"context"
	"time"
)

// SilentAfter is how long an application that has sent a heartbeat may be silent before its worker is paused.
const SilentAfter = 10 * time.Second

// NoteHeartbeat says that the application runs. From the first call on, the worker pauses whenever the application has
// been silent for [SilentAfter].
func (w *Worker) NoteHeartbeat() {
	w.beats.Store(true)
	w.noteSignOfLife()
}

func (w *Worker) noteSignOfLife() {
	select {
	case w.alive <- struct{}{}:
	default:
	}
}

// watchSilence pauses and resumes the worker until ctx ends. The cluster cannot do that, because the sidecar answers
// its pings for an application that is frozen.
func (w *Worker) watchSilence(ctx context.Context, pauses chan<- bool) {
	var due <-chan time.Time
	for isSilent := false; ; {
		wasSilent := isSilent
		select {
		case <-w.alive:
			isSilent = false
			if w.beats.Load() {
				due = time.After(SilentAfter)
			}
		case <-due:
			isSilent = true
		case <-ctx.Done():
			return
		}
		if isSilent == wasSilent {
			continue
		}
		select {
		case pauses <- isSilent:
			w.setSilent(isSilent)
		case <-ctx.Done():
			return
		}
	}
}

func (w *Worker) setSilent(isSilent bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isSilent {
		w.b.cfg.Log.Warn("a worker takes no jobs, because its application is silent", "for", SilentAfter.String())
		close(w.silent)
		return
	}
	w.b.cfg.Log.Info("a worker takes jobs again")
	w.silent = make(chan struct{})
}

// awaitSilence returns a channel that is closed while the application is silent.
func (w *Worker) awaitSilence() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.silent
}
