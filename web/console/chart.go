package console

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
)

// A chart is drawn in a box of these units, which the browser stretches. Its labels are outside the box.
const (
	chartColumns = 120
	chartHeight  = 100
)

// A chart shows measures of the same unit over time.
type chart struct {
	Title       string
	Lines       []line
	Top, Middle string      // the labels of the vertical axis
	Times       []time.Time // the labels of the horizontal axis
	Columns     []chartColumn
}

// A line is one measure in a chart.
type line struct {
	Name, Now  string
	Path, Area string // in SVG's syntax
}

// A chartColumn has the values of a point, for the pointer. It is shaded unless its coverage is full.
type chartColumn struct {
	band
	Coverage admin.Coverage
	Text     string
}

// A band is a part of a chart's width.
type band struct{ X, Width float64 }

// An axis maps times to a chart's width.
type axis struct{ from, until time.Time }

func (a axis) band(from, until time.Time) band {
	scale := chartColumns / float64(a.until.Sub(a.from))
	return band{scale * float64(from.Sub(a.from)), scale * float64(until.Sub(from))}
}

func (a axis) labels() []time.Time {
	return []time.Time{a.from, a.from.Add(a.until.Sub(a.from) / 2), a.until}
}

// A measure is one of the values that the charts show.
type measure struct {
	name  string
	value func(point) float64
}

type point = admin.HistoryPoint

// drawCharts draws the points of the cluster or of a mailbox.
func drawCharts(points []point, ofMailbox bool) []chart {
	rate := func(name string, count func(point) uint64) measure {
		return measure{name, func(p point) float64 { return float64(count(p)) / p.Length.Seconds() }}
	}
	rates := []measure{
		rate("Sent", func(p point) uint64 { return p.Sent }),
		rate("Failed", func(p point) uint64 { return p.Failed }),
		rate("Acknowledged", func(p point) uint64 { return p.Acked }),
	}
	var last chart
	if ofMailbox {
		last = drawChart("Oldest message", points, 2, func(n float64) string { return human.Span(int64(n)) },
			measure{"Age", func(p point) float64 { return p.OldestAge.Seconds() }})
	} else {
		rates = append(rates, rate("Delivered", func(p point) uint64 { return p.Delivered }))
		last = drawChart("Disk in use", points, 100, func(n float64) string { return fmt.Sprintf("%.0f %%", n) },
			measure{"Fullest node", func(p point) float64 { return float64(p.DiskPercent) }})
	}
	return []chart{
		drawChart("Messages per second", points, 0.2, formatAmount, rates...),
		drawChart("Backlog", points, 10, formatAmount,
			measure{"Messages", func(p point) float64 { return float64(p.Backlog) }},
			measure{"Dead letters", func(p point) float64 { return float64(p.Dead) }}),
		last,
	}
}

func formatAmount(n float64) string {
	if n < 10 {
		return fmt.Sprintf("%.2g", n)
	}
	return human.Count(int64(math.Round(n)))
}

// drawChart returns a chart whose vertical axis reaches at least top. There must be a point.
func drawChart(title string, points []point, top float64, format func(float64) string, shown ...measure) chart {
	last := points[len(points)-1]
	times := axis{points[0].Time, last.Time.Add(last.Length)}
	c := chart{Title: title, Times: times.labels()}
	for _, p := range points {
		text := p.Time.UTC().Format("Jan 2, 15:04:05 UTC")
		if p.Coverage == admin.CoverageNone {
			text += "\nNo record"
		} else {
			for _, m := range shown {
				top = max(top, m.value(p))
				text += "\n" + m.name + ": " + format(m.value(p))
			}
		}
		if p.Coverage == admin.CoveragePartial {
			text += "\nRecorded only in part"
		}
		c.Columns = append(c.Columns, chartColumn{times.band(p.Time, p.Time.Add(p.Length)), p.Coverage, text})
	}
	top = roundUp(top)
	c.Top, c.Middle = format(top), format(top/2)
	for _, m := range shown {
		l := line{Name: m.name, Now: "–"}
		if last.Coverage != admin.CoverageNone {
			l.Now = format(m.value(last))
		}
		l.Path, l.Area = c.traceMeasure(points, m, top)
		c.Lines = append(c.Lines, l)
	}
	return c
}

// traceMeasure returns the line of a measure, which is broken where there is no record, and the area below it.
func (c *chart) traceMeasure(points []point, m measure, top float64) (path, area string) {
	var line, below strings.Builder
	recorded := func(i int) bool { return i >= 0 && i < len(points) && points[i].Coverage != admin.CoverageNone }
	for i, p := range points {
		if !recorded(i) {
			continue
		}
		x := c.Columns[i].X + c.Columns[i].Width/2
		at := fmt.Sprintf("%.2f %.1f", x, chartHeight*(1-m.value(p)/top))
		if !recorded(i - 1) {
			fmt.Fprintf(&line, "M%s", at)
			fmt.Fprintf(&below, "M%.2f %d", x, chartHeight)
		}
		fmt.Fprintf(&line, "L%s", at)
		fmt.Fprintf(&below, "L%s", at)
		if !recorded(i + 1) {
			fmt.Fprintf(&below, "V%dZ", chartHeight)
		}
	}
	return line.String(), below.String()
}

// roundUp returns the next number that has a round half.
func roundUp(n float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(n)))
	for _, step := range []float64{1, 2, 3, 4, 6, 8} {
		if n <= step*unit {
			return step * unit
		}
	}
	return 10 * unit
}
