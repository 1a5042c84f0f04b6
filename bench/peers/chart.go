package main

import (
	"bytes"
	"errors"
	"fmt"
	"html"
	"image/color"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"

	"github.com/sealmq/sealmq/bench"
)

// series is one bar for each broker.
type series struct {
	workload, legend string
	unit             float64 // of the axis, in the units of the result
	format           string
	color            color.Color
}

// drawCharts draws the throughput and the latency of all brokers in a comparison.
func drawCharts(v *bench.Versus, dir, format string) error {
	blue, orange := color.RGBA{R: 31, G: 119, B: 180, A: 255}, color.RGBA{R: 230, G: 140, B: 40, A: 255}
	drawn := false
	for _, c := range []struct {
		file, title, axis string
		series            []series
	}{
		{"peers-throughput", "Throughput (higher is better)", "thousand messages per second", []series{
			{"send", "sent", 1000, "%.0f", blue}, {"e2e", "sent, received and acknowledged", 1000, "%.0f", orange},
		}},
		{"peers-latency", "p99 latency at 2,000 sends per second (lower is better)", "milliseconds", []series{
			{"latency_p99", "", 1000, "%.1f", blue},
		}},
	} {
		measured := slices.DeleteFunc(c.series, func(s series) bool {
			return !slices.ContainsFunc(v.Rows, func(r bench.VersusRow) bool { return r.Workload == s.workload })
		})
		if len(measured) == 0 {
			continue
		}
		p := plot.New()
		p.Title.Text, p.X.Label.Text = c.title, c.axis
		p.X.Tick.Marker = plot.ConstantTicks(nil) // each bar has its number
		if err := addBars(p, v, measured); err != nil {
			return err
		}
		path := filepath.Join(dir, c.file+"."+format)
		if err := save(p, 7*vg.Inch, 3.5*vg.Inch, path); err != nil {
			return err
		}
		drawn = true
	}
	if !drawn {
		return errors.New("the charts show the workloads send, e2e and latency, and the comparison has none of them")
	}
	return nil
}

// svgText matches the end of a text element: its font size, and the text.
var svgText = regexp.MustCompile(`font-size:([0-9.]+)px">([^<]*)</text>`)

// save writes a picture and prints its path. In SVG, each text gets its width, so that it fits in whichever font the
// reader has.
func save(p *plot.Plot, width, height vg.Length, path string) error {
	format := strings.TrimPrefix(filepath.Ext(path), ".")
	picture, err := p.WriterTo(width, height, format)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if _, err := picture.WriteTo(&b); err != nil {
		return err
	}
	content := b.Bytes()
	if format == "svg" {
		content = svgText.ReplaceAllFunc(content, func(element []byte) []byte {
			parts := svgText.FindSubmatch(element)
			size, _ := strconv.ParseFloat(string(parts[1]), 64) // it was printed from a number
			face := font.DefaultCache.Lookup(plot.DefaultFont, font.Length(size))
			return fmt.Appendf(nil, `font-size:%spx" textLength="%.1f" lengthAdjust="spacingAndGlyphs">%s</text>`,
				parts[1], face.Width(html.UnescapeString(string(parts[2]))), parts[2])
		})
	}
	if err := os.WriteFile(path, content, 0o644); err != nil {
		return err
	}
	fmt.Println(path)
	return nil
}

func addBars(p *plot.Plot, v *bench.Versus, all []series) error {
	const width = vg.Length(11)
	names := []string{ours}
	for _, r := range v.Rows {
		if !slices.Contains(names, r.Peer) {
			names = append(names, r.Peer)
		}
	}
	slices.Sort(names[1:])
	slices.Reverse(names) // the axis begins at the bottom
	for i, s := range all {
		values, labels := make(plotter.Values, len(names)), plotter.XYLabels{}
		for at, name := range names {
			figure, err := v.Figure(name, s.workload)
			if err != nil {
				return err
			}
			values[at] = figure / s.unit
			labels.XYs = append(labels.XYs, plotter.XY{X: values[at], Y: float64(at)})
			labels.Labels = append(labels.Labels, fmt.Sprintf(s.format, values[at]))
		}
		bars, err := plotter.NewBarChart(values, width)
		if err != nil {
			return err
		}
		bars.Horizontal, bars.Color, bars.LineStyle.Width = true, s.color, 0
		bars.Offset = width * (vg.Length(len(all)-1)/2 - vg.Length(i))
		numbers, err := plotter.NewLabels(labels)
		if err != nil {
			return err
		}
		numbers.Offset = vg.Point{X: 3, Y: bars.Offset - 3}
		p.Add(bars, numbers)
		if s.legend != "" {
			p.Legend.Add(s.legend, bars)
		}
	}
	p.X.Max *= 1.06
	p.Legend.YOffs = vg.Inch // beside the short bars
	p.NominalY(names...)
	return nil
}
