package raftlog

import (
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// reportEvery is how often nodes exchange their reports. A node that has just started does so every firstReports,
	// until it has heard from every other one, but for no longer than firstFor: it may need the reports before it
	// leads.
	reportEvery  = time.Second
	firstReports = 20 * time.Millisecond
	firstFor     = 5 * time.Second
	// MaxReportBytes is the maximum size of a peer report.
	MaxReportBytes = 64
)

// report is what a node tells every other one each second, about itself and not about a group. This package does not
// know what it means.
type report []byte

// ownReport returns this node's status report for its peers, or nil if Options.Report is not set.
func (h *Host) ownReport() report {
	if h.o.Report == nil {
		return nil
	}
	return h.o.Report()
}

func appendReport(dst []byte, p report) []byte { return codec.AppendBytes8(dst, p) }

func parseReport(b []byte) (report, error) {
	r := codec.NewReader(b)
	p := report(r.Bytes8())
	if len(p) > MaxReportBytes {
		r.Fail(fmt.Errorf("%w: report of %d bytes", errFrame, len(p)))
	}
	return p, finishDecoding(&r, "report")
}

// exchangeReports exchanges reports with every other node until the host closes.
func (h *Host) exchangeReports() {
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-h.ctx.Done():
			return
		}
		every := reportEvery
		h.mu.Lock()
		for _, p := range h.peers {
			if p.hasNeverReported() && time.Since(start) < firstFor {
				every = firstReports
			}
			if p.control.connected() {
				h.work.Go(func() {
					h.exchangeReport(p)
					h.refreshDurablePosition(p)
				})
			}
		}
		h.mu.Unlock()
		timer.Reset(beat.Until(every))
	}
}

// hasNeverReported reports whether no status report has arrived from the peer yet.
func (p *peer) hasNeverReported() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reportedAt.IsZero()
}

// exchangeReport sends this node's status report to a peer, and stores the report in the reply. If the peer does not
// reply, its last report stays.
func (h *Host) exchangeReport(p *peer) {
	s, err := p.control.startCall(request{
		typ: frameReport, payload: appendReport(nil, h.ownReport()), timeout: reportEvery, stop: h.ctx.Done(),
	})
	if err != nil {
		return
	}
	b, err := s.awaitReply(h.ctx.Done())
	if err != nil {
		return
	}
	if theirs, err := parseReport(b); err == nil {
		p.storeReport(theirs)
	}
}

// storeReport keeps a status report from the peer, with its time of arrival.
func (p *peer) storeReport(b report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.report, p.reportedAt = b, time.Now()
}

// Report returns the last report of a node and the time at which it arrived. The time is zero if there was no report.
func (h *Host) Report(node string) (report []byte, at time.Time) {
	p := h.findPeer(node)
	if p == nil {
		return nil, time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.report, p.reportedAt
}
