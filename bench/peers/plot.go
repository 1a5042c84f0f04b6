package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"

	"github.com/sealmq/sealmq/bench"
)

// drawPlots draws two pictures of BenchRun files: latency against load, from results with different rates, and
// throughput over time. For a BenchCompare file it draws the charts of that comparison instead.
func drawPlots(args []string) error {
	f := flag.NewFlagSet("plot", flag.ContinueOnError)
	dir := f.String("out", ".", "`directory` for the charts")
	format := f.String("format", "svg", "svg or png")
	if err := f.Parse(args); err != nil {
		return err
	}
	var all []bench.Report
	for _, path := range f.Args() {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if v := new(bench.Versus); f.NArg() == 1 && json.Unmarshal(b, v) == nil && v.Kind == "BenchCompare" {
			return drawCharts(v, *dir, *format)
		}
		reports, err := bench.ReadReports(bytes.NewReader(b))
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, reports...)
	}
	if len(all) == 0 {
		return errors.New("specify the results to draw: peers plot [--out DIR] FILES")
	}
	for name, draw := range map[string]func([]bench.Report) (*plot.Plot, error){
		"latency": latencyPlot, "throughput": throughputPlot,
	} {
		p, err := draw(all)
		if err != nil {
			return err
		}
		if p == nil {
			continue
		}
		if err := save(p, 8*vg.Inch, 5*vg.Inch, filepath.Join(*dir, name+"."+*format)); err != nil {
			return err
		}
	}
	return nil
}

// latencyPlot has a line for each target and percentile, over the rates of the results. It is nil if no result has the
// workload latency.
func latencyPlot(all []bench.Report) (*plot.Plot, error) {
	lines := map[string]plotter.XYs{}
	for _, r := range all {
		if r.Workload != "latency" {
			continue
		}
		for name, of := range map[string]func(bench.Latency) int64{
			"p50": func(l bench.Latency) int64 { return l.P50 }, "p99": func(l bench.Latency) int64 { return l.P99 },
		} {
			var values []int64
			for _, run := range r.Runs {
				values = append(values, of(run.LatencyUS))
			}
			if slices.Sort(values); len(values) == 0 || values[0] <= 0 {
				return nil, fmt.Errorf("a latency result of %q has no %s", r.Target, name)
			}
			key := fmt.Sprintf("%s %s, %d B, %d mailboxes", r.Target, name, r.Settings.Size, r.Settings.Mailboxes)
			lines[key] = append(lines[key], plotter.XY{
				X: float64(r.Settings.Rate), Y: float64(values[len(values)/2]) / 1000,
			})
		}
	}
	return draw(lines, "latency against load", "messages per second", "ms", true)
}

// throughputPlot has a line for each result, over the seconds of its runs.
func throughputPlot(all []bench.Report) (*plot.Plot, error) {
	lines := map[string]plotter.XYs{}
	for i, r := range all {
		key := fmt.Sprintf("%s %s", r.Target, r.Workload)
		if _, taken := lines[key]; taken {
			key = fmt.Sprintf("%s %d", key, i+1)
		}
		for _, run := range r.Runs {
			for _, n := range run.PerSecond {
				lines[key] = append(lines[key], plotter.XY{X: float64(len(lines[key]) + 1), Y: float64(n)})
			}
		}
	}
	return draw(lines, "throughput over time", "seconds", "messages per second", false)
}

func draw(lines map[string]plotter.XYs, title, x, y string, logarithmic bool) (*plot.Plot, error) {
	if len(lines) == 0 {
		return nil, nil
	}
	p := plot.New()
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = title, x, y
	p.Legend.Top = true
	if logarithmic {
		p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, plot.LogTicks{Prec: -1}
	} else {
		p.Y.Min = 0
	}
	var names []string
	for name := range lines {
		names = append(names, name)
	}
	slices.Sort(names)
	for i, name := range names {
		points := lines[name]
		slices.SortFunc(points, func(a, b plotter.XY) int { return int(a.X - b.X) })
		line, dots, err := plotter.NewLinePoints(points)
		if err != nil {
			return nil, err
		}
		line.Color, dots.Color = plotutil.Color(i), plotutil.Color(i)
		line.Dashes, dots.Shape = plotutil.Dashes(i), plotutil.Shape(i)
		p.Add(line, dots)
		p.Legend.Add(name, line, dots)
	}
	return p, nil
}
