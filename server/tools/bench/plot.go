package bench

import (
	"fmt"
	"html"
	"io"
	"math"
	"strings"
)

// Dimensions of the SVG image and its two plots, in pixels.
const (
	plotWidth, plotHeight         = 560, 220
	plotMarginLeft, plotMarginTop = 80, 50
	plotGapPixels                 = 90
	svgWidth                      = plotMarginLeft + plotWidth + 40
	svgHeight                     = plotMarginTop + 2*plotHeight + plotGapPixels + 50
)

const (
	primaryLineColor   = "#1f6feb"
	secondaryLineColor = "#d1580a"
)

// WriteSVGPlot writes an SVG: latency by percentile, and throughput and p99 over time.
func (p *Report) WriteSVGPlot(out io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">`+"\n",
		svgWidth, svgHeight)
	fmt.Fprintf(&b, `<rect width="100%%" height="100%%" fill="white"/>`+"\n")
	title := fmt.Sprintf("%s: %.0f/s, p50 %s, p99 %s", p.ScenarioName, p.TotalStats.OpsPerSecond,
		formatMicros(p.TotalStats.P50Micros), formatMicros(p.TotalStats.P99Micros))
	drawText(&b, plotMarginLeft, 22, "start", title)
	p.plotPercentiles(&b, plotMarginTop)
	p.plotTimeSeries(&b, plotMarginTop+plotHeight+plotGapPixels)
	b.WriteString("</svg>\n")
	_, err := io.WriteString(out, b.String())
	return err
}

// plotPercentiles plots latency by percentile. Both axes are logarithmic, so 90%, 99% and 99.9% are evenly
// spaced.
func (p *Report) plotPercentiles(b *strings.Builder, top float64) {
	low, high := math.Inf(1), 1.0
	for _, at := range p.LatencyPercentiles {
		if at.LatencyMicros > 0 {
			low = min(low, at.LatencyMicros)
			high = max(high, at.LatencyMicros)
		}
	}
	low = math.Floor(math.Log10(min(low, high)))
	high = math.Ceil(math.Log10(high * 1.0001))
	y := func(micros float64) float64 {
		return top + plotHeight*(1-(math.Log10(max(micros, math.Pow(10, low)))-low)/(high-low))
	}
	const maxNines = 5
	x := func(percentile float64) float64 {
		return plotMarginLeft + plotWidth*min(-math.Log10(max(1-percentile/100, 1e-9)), maxNines)/maxNines
	}
	drawAxes(b, top, "latency by percentile")
	for e := low; e <= high; e++ {
		at := y(math.Pow(10, e))
		drawGridLine(b, plotMarginLeft, at, plotMarginLeft+plotWidth, at)
		drawText(b, plotMarginLeft-6, at+4, "end", formatMicros(math.Pow(10, e)))
	}
	for _, at := range []float64{0, 50, 90, 99, 99.9, 99.99, 99.999} {
		drawGridLine(b, x(at), top, x(at), top+plotHeight)
		drawText(b, x(at), top+plotHeight+16, "middle", fmt.Sprintf("%g%%", at))
	}
	var points []string
	for _, at := range p.LatencyPercentiles {
		if at.LatencyMicros > 0 {
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(at.Percentile), y(at.LatencyMicros)))
		}
	}
	drawPolyline(b, points, primaryLineColor)
}

// plotTimeSeries plots throughput (left axis) and p99 latency (right axis) over time.
func (p *Report) plotTimeSeries(b *strings.Builder, top float64) {
	end := 1e-3
	maxThroughput := 1.0
	maxP99 := 1.0
	for _, s := range p.IntervalSeries {
		end = max(end, s.ElapsedSeconds)
		maxThroughput = max(maxThroughput, s.OpsPerSecond)
		maxP99 = max(maxP99, s.P99Micros)
	}
	drawAxes(b, top, "throughput and p99 latency over time")
	for _, part := range []float64{0, 0.25, 0.5, 0.75, 1} {
		at := top + plotHeight*(1-part)
		drawGridLine(b, plotMarginLeft, at, plotMarginLeft+plotWidth, at)
		drawText(b, plotMarginLeft-6, at+4, "end", fmt.Sprintf("%.0f", part*maxThroughput))
		drawText(b, plotMarginLeft+plotWidth-4, at-3, "end", formatMicros(part*maxP99))
		drawText(b, plotMarginLeft+plotWidth*part, top+plotHeight+16, "middle", fmt.Sprintf("%.3g s", part*end))
	}
	var rate, p99 []string
	for _, s := range p.IntervalSeries {
		x := plotMarginLeft + plotWidth*s.ElapsedSeconds/end
		rate = append(rate, fmt.Sprintf("%.1f,%.1f", x, top+plotHeight*(1-s.OpsPerSecond/maxThroughput)))
		p99 = append(p99, fmt.Sprintf("%.1f,%.1f", x, top+plotHeight*(1-s.P99Micros/maxP99)))
	}
	drawPolyline(b, rate, primaryLineColor)
	drawPolyline(b, p99, secondaryLineColor)
}

func drawAxes(b *strings.Builder, top float64, title string) {
	drawText(b, plotMarginLeft, top-8, "start", title)
	fmt.Fprintf(b, `<rect x="%d" y="%.0f" width="%d" height="%d" fill="none" stroke="#888"/>`+"\n", plotMarginLeft,
		top, plotWidth, plotHeight)
}

func drawText(b *strings.Builder, x, y float64, anchor, s string) {
	fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(s))
}

func drawGridLine(b *strings.Builder, x1, y1, x2, y2 float64) {
	fmt.Fprintf(b, `<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" stroke="#ddd"/>`+"\n", x1, y1, x2, y2)
}

func drawPolyline(b *strings.Builder, points []string, color string) {
	fmt.Fprintf(b, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n", strings.Join(points, " "), color)
}
