package pieces

// Span is a range of a disk that one of its format's tables describes.
type Span struct {
	// End is the byte of the disk behind the range.
	End int64
	// In is the file that has the table, in Size bytes from At on. It is nil if there is no table.
	In       File
	At, Size int64
}

// WithSpans gives a disk the function that locates the table for a byte without reading that table.
// It takes and returns the results of [New]. No two calls of span and find run at a time.
func WithSpans(span func(off int64) (Span, error)) func(*Disk, error) (*Disk, error) {
	return func(d *Disk, err error) (*Disk, error) {
		if err == nil {
			d.span = span
		}
		return d, err
	}
}

// Span returns the span that has a byte of a layer, so that tables can be read in the file's order.
func (d *Disk) Span(off int64) (Span, error) {
	if d.span == nil {
		return Span{End: d.size}, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s, err := d.span(off)
	s.End = min(s.End, d.size)
	return s, err
}

// Layers returns the disks that [Disk.Over] has made this one of, the newest first.
func (d *Disk) Layers() []*Disk {
	if d.layers == nil {
		return []*Disk{d}
	}
	return d.layers
}
