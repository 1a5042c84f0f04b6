package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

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
	Top, Middle string // the labels of the vertical axis
	From        string
	Tips        []tip
}

// A line is one measure in a chart.
type line struct {
	Name, Now  string
	Path, Area string // in SVG's syntax
}

// A tip has the values of a column, for the pointer.
type tip struct {
	X, Width float64
	Text     string
}

// A point is the mean of the samples in a column.
type point struct {
	sample
	x        float64
	afterGap bool
}

var measureNames = [measures]string{"Sent", "Delivered", "Acknowledged", "Stored messages", "Fullest node"}

// charts draws the samples up to now. A history that is shorter than the period gets the whole width.
func charts(samples []sample, period time.Duration, now time.Time) []chart {
	if len(samples) > 0 {
		period = min(period, max(now.Sub(samples[0].at), time.Minute))
	}
	rates := slices.DeleteFunc(slices.Clone(samples), func(s sample) bool { return !s.hasRates })
	bytes := func(n float64) string { return strings.Replace(human.Bytes(int64(n)), ".0 ", " ", 1) }
	percent := func(n float64) string { return fmt.Sprintf("%.0f %%", n) }
	return []chart{
		draw("Messages per second", rates, period, now, 2, perSecond, sent, delivered, acknowledged),
		draw("Backlog", samples, period, now, 1000, bytes, backlog),
		draw("Disk in use", samples, period, now, 100, percent, diskUsed),
	}
}

func perSecond(n float64) string {
	if n < 10 && n != math.Trunc(n) {
		return fmt.Sprintf("%.1f", n)
	}
	return human.Count(int64(math.Round(n)))
}

// draw returns a chart whose vertical axis reaches at least top.
func draw(title string, samples []sample, period time.Duration, now time.Time, top float64,
	format func(float64) string, shown ...measure,
) chart {
	c := chart{Title: title, From: human.Span(int64(period.Seconds())) + " ago"}
	if len(samples) == 0 {
		return c
	}
	points := columns(samples, now.Add(-period), period)
	for i, p := range points {
		left, text := 0.0, p.at.UTC().Format("15:04:05 UTC")
		if i > 0 {
			left = points[i-1].x
		}
		if p.afterGap {
			left = max(left, p.x-1)
		}
		for _, m := range shown {
			top, text = max(top, p.values[m]), text+"\n"+measureNames[m]+": "+format(p.values[m])
		}
		c.Tips = append(c.Tips, tip{left, p.x - left, text})
	}
	top = roundUp(top)
	c.Top, c.Middle = format(top), format(top/2)
	for _, m := range shown {
		path, area := trace(points, m, top)
		c.Lines = append(c.Lines, line{measureNames[m], format(samples[len(samples)-1].values[m]), path, area})
	}
	return c
}

// columns reduces samples to one point for each column that has any.
func columns(samples []sample, from time.Time, period time.Duration) (points []point) {
	// Columns are aligned to the clock, so that the past keeps its shape from one refresh to the next.
	width, count := period/chartColumns, 0.0
	for i, s := range samples {
		if i == 0 || !s.at.Truncate(width).Equal(samples[i-1].at.Truncate(width)) {
			gap := i == 0 || s.at.Sub(samples[i-1].at) > max(sampleMost, width)
			points, count = append(points, point{afterGap: gap}), 0
		}
		p := &points[len(points)-1]
		p.at, p.x, count = s.at, chartColumns*float64(s.at.Sub(from))/float64(period), count+1
		for m, value := range s.values {
			p.values[m] += (value - p.values[m]) / count
		}
	}
	return points
}

// trace returns the line of a measure, which is broken at gaps, and the area below it.
func trace(points []point, m measure, top float64) (path, area string) {
	var line, below strings.Builder
	for i, p := range points {
		at := fmt.Sprintf("%.2f %.1f", p.x, chartHeight*(1-p.values[m]/top))
		if p.afterGap {
			fmt.Fprintf(&line, "M%s", at)
			fmt.Fprintf(&below, "M%.2f %d", p.x, chartHeight)
		}
		fmt.Fprintf(&line, "L%s", at)
		fmt.Fprintf(&below, "L%s", at)
		if i == len(points)-1 || points[i+1].afterGap {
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
