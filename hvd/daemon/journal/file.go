package journal

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/google/renameio/v2"
)

// store is where the records are kept: a file, or in tests one that fails.
type store interface {
	// replace makes b all that is kept, at once or not at all.
	replace(b []byte) error
	// add puts b behind what is kept. An error may leave a part of it there.
	add(b []byte) error
}

// file is the path of a store on disk. What a call wrote is on the disk when it returns. It is opened each time: a host's
// installation on another disk puts a copy in its place.
type file string

func (s file) replace(b []byte) error { return renameio.WriteFile(string(s), b, 0o600) }

func (s file) add(b []byte) error {
	f, err := os.OpenFile(string(s), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}

// load reads the events of the file at path; none if it isn't there. What lies behind twice maxFile is no journal's, and is left out.
func load(path string) (list []api.Event, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	err = read(io.LimitReader(f, 2*maxFile), func(e api.Event) { list = append(list, e) })
	return list, err
}
