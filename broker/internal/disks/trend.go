package disks

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// A node notes its room every trendEvery, and keeps the notes of a day. It takes minTrendSamples of them for a
	// trend.
	trendEvery      = 5 * time.Minute
	trendDay        = int(24 * time.Hour / trendEvery)
	minTrendSamples = 4
)

// Trend says how fast the space for new messages shrinks.
type Trend struct {
	BytesPerDay int64
	Over        time.Duration // the period that the estimate is based on
}

// Trend returns the latest estimate, which is zero until there are enough samples.
func (m *Monitor) Trend() Trend {
	if t := m.trend.Load(); t != nil {
		return *t
	}
	return Trend{}
}

// trackTrend samples the disk space for new messages, and updates the estimate of its daily decrease, until ctx
// ends.
func (m *Monitor) trackTrend(ctx context.Context) {
	var rooms []int64
	for beat.Sleep(ctx, cmp.Or(m.o.TrendEvery, trendEvery)) == nil {
		rooms = append(rooms[max(len(rooms)-trendDay, 0):], m.node.RoomBytes())
		if len(rooms) >= minTrendSamples {
			m.trend.Store(&Trend{dailyGrowth(rooms), time.Duration(len(rooms)-1) * trendEvery})
		}
	}
}

// dailyGrowth estimates from a series of samples by how many bytes the available space shrinks per day. It takes the
// median over all windows of a quarter of the series, so that one large file, or a disk that was enlarged, makes no
// trend.
func dailyGrowth(rooms []int64) int64 {
	stretch := len(rooms) / 4
	var gone []int64
	for i, later := range rooms[stretch:] {
		gone = append(gone, rooms[i]-later)
	}
	slices.Sort(gone)
	return gone[len(gone)/2] * int64(trendDay) / int64(stretch)
}
