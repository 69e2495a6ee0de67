package history

import (
	"math"
	"strconv"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	CPU = iota
	DiskRead
	DiskWrite
	NetIn
	NetOut
	Lag
	Log
	DelayMedian
	DelayP99
	series
)

// Names are the API's names of the series. Their order is part of the file's format.
var Names = [series]string{
	api.SeriesCPU, api.SeriesDiskRead, api.SeriesDiskWrite, api.SeriesNetIn, api.SeriesNetOut,
	api.SeriesLag, api.SeriesLog, api.SeriesDelayMedian, api.SeriesDelayP99,
}

// Values has a value for each series; NaN where nothing was measured.
type Values [series]float64

// maxValue is more than any true value, a terabyte a second.
const maxValue = 1e12

// point is a weight in seconds, followed by the packed values.
type point [1 + series]uint16

func newPoint(seconds int64, values Values) point {
	p := point{uint16(seconds)}
	for i, x := range values {
		p[1+i] = pack(x)
	}
	return p
}

// pack keeps 9 significant bits, for an error of at most 0.2 %. An impossible value becomes 0.
func pack(x float64) uint16 {
	if !(x >= 0 && x <= maxValue) {
		return 0
	}
	return uint16((math.Float32bits(float32(math.Abs(x)))+1<<14)>>15) + 1
}

func (p point) weight() uint16 { return p[0] }

func (p point) value(i int) (x float64, ok bool) {
	x = float64(math.Float32frombits(uint32(p[1+i]-1) << 15))
	return x, p[0] > 0 && p[1+i] > 0 && x <= maxValue
}

// rounded returns a value rounded to its three accurate digits, or nil.
func (p point) rounded(i int) *float64 {
	x, ok := p.value(i)
	if !ok {
		return nil
	}
	x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'e', 2, 64), 64)
	return &x
}

// mean is the weighted mean of points whose weights add up to a step at most.
func mean(points ...point) point {
	var seconds int64
	var sums, weights Values
	for _, p := range points {
		if p.weight() == 0 {
			continue
		}
		seconds += int64(p.weight())
		for i := range series {
			if x, ok := p.value(i); ok {
				sums[i] += x * float64(p.weight())
				weights[i] += float64(p.weight())
			}
		}
	}
	for i := range sums {
		sums[i] /= weights[i] // NaN if no point has it
	}
	return newPoint(seconds, sums)
}
