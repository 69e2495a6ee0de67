// Package archive is what makes a host this host, in one file: its name, keys, partner, volume and passwords. What is on
// the volume isn't in it.
//
// # Place
//
// appliance/backup makes archives and puts them aside; appliance/init carries them out at the next boot, before anything reads
// what they replace. It imports hvd/durable.
//
// # Format
//
// A tar file (POSIX.1-2001) of at most [MaxSize] bytes. Its first entry is duet-backup.json, an [About]; the others are
// files of /perm, by their names below it. duet host backup encrypts it with a passphrase, as age does
// (age-encryption.org/v1, scrypt), so that
//
//	age -d FILE | tar -x
//
// gets at the files wherever there is no host.
//
// # What is in it
//
// The files of /perm/duet itself, but for logs and what a host learns anew ([left]), and those of [beside]. Directories
// there hold what is large, and aren't taken.
//
// # Restoring
//
//	Stage:  /perm/restore.new filled and synced --> renamed to /perm/restore
//	Apply:  what an archive would take is removed, unless it is in /perm/restore --> each file renamed to its place --> gone
//
// A power cut before the first renaming leaves all as it was; after it, the next boot goes on.
package archive

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/durable"
)

const (
	// MaxSize bounds an archive, in bytes.
	MaxSize = 1 << 20
	// maxFile bounds a file in it: what belongs here is far smaller.
	maxFile = 128 << 10
	// format is the number of this format. An archive without secrets has format 1, which older
	// releases read; they would refuse that file.
	format = 2
	// secrets is hostcfg.BackupPath.
	secrets = "duet-secrets/backup.json"

	aboutName = "duet-backup.json"
	config    = "duet"        // the directory of a host's own files
	staged    = "restore"     // what the next boot is to carry out
	unstaged  = "restore.new" // what isn't complete yet
	outdated  = "restore.old" // what was to be carried out before it
)

// left are files of /perm/duet that belong to a computer and its disk, and not to who it is: another one has other NICs.
// A backup must not replace the key for updates, either: it is set once.
var left = []string{"root.pub", "events.log", "logs-sent", "clock.json", "lease", "nics.json", "update.json"}

// beside are files that gokrazy's users know, and the one that VMs' processes must not read.
var beside = []string{
	"gokr-pw.txt", "machine-id", "http-port.txt", "https-port.txt", "remote_syslog/target", "ssl/gokrazy-web.pem", "ssl/gokrazy-web.key.pem",
	secrets,
}

// About says whose archive it is.
type About struct {
	Format  int       `json:"format"`
	Host    string    `json:"host"`
	Version string    `json:"version"` // of Duet
	At      time.Time `json:"at"`
	Files   int       `json:"files"` // how many follow
}

// names lists what there is of a host in the directory perm.
func names(perm string) (list []string, err error) {
	entries, err := os.ReadDir(filepath.Join(perm, config))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if name := path.Join(config, e.Name()); e.Type().IsRegular() && belongs(name) {
			list = append(list, name)
		}
	}
	for _, name := range beside {
		if info, err := os.Lstat(filepath.Join(perm, name)); err == nil && info.Mode().IsRegular() {
			list = append(list, name)
		}
	}
	return list, nil
}

// belongs reports whether a file of /perm is one that an archive may have.
func belongs(name string) bool {
	dir, file := path.Split(name)
	return slices.Contains(beside, name) || dir == config+"/" && path.Join(config, file) == name && file[0] != '.' && !slices.Contains(left, file) && !strings.HasPrefix(file, "lease-")
}

// Write writes the archive of the host whose /perm is at perm. Files that are too large aren't a host's own, and left out. a says
// whose it is; the rest of it is made here.
func Write(w io.Writer, perm string, a About) error {
	list, err := names(perm)
	if err != nil {
		return err
	}
	files := map[string][]byte{}
	for _, name := range list {
		b, err := os.ReadFile(filepath.Join(perm, name))
		if err != nil {
			return err
		}
		if len(b) <= maxFile {
			files[name] = b
		}
	}
	a.Format, a.Files = 1, len(files)
	if _, ok := files[secrets]; ok {
		a.Format = format
	}
	first, err := json.Marshal(a)
	if err != nil {
		return err
	}
	var whole bytes.Buffer
	out := tar.NewWriter(&whole)
	if err := add(out, aboutName, append(first, '\n'), a.At); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := add(out, name, files[name], a.At); err != nil {
			return err
		}
	}
	if err := out.Close(); err != nil {
		return err
	}
	if whole.Len() > MaxSize { // Read would refuse it
		return fmt.Errorf("the host's settings take more than the %d MiB of a backup: remove the files that aren't its own from /perm/%s", MaxSize>>20, config)
	}
	_, err = whole.WriteTo(w)
	return err
}

func add(out *tar.Writer, name string, b []byte, at time.Time) error {
	h := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(b)), ModTime: at, Format: tar.FormatPAX, Typeflag: tar.TypeReg}
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	_, err := out.Write(b)
	return err
}

// Read checks an archive of at most [MaxSize] bytes, and gives each of its files to take.
func Read(r io.Reader, take func(name string, content []byte) error) (About, error) {
	limited := &io.LimitedReader{R: r, N: MaxSize}
	a, err := readFiles(tar.NewReader(limited), take)
	if limited.N == 0 && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)) {
		err = fmt.Errorf("this is no backup of a host: it is larger than %d MiB", MaxSize>>20)
	}
	return a, err
}

func readFiles(in *tar.Reader, take func(name string, content []byte) error) (a About, err error) {
	files := 0
	for first := true; ; first = false {
		h, err := in.Next()
		if errors.Is(err, io.EOF) && !first && files == a.Files {
			return a, nil
		}
		if err != nil {
			return a, fmt.Errorf("this is no backup of a host, or it is damaged: %w", err)
		}
		if h.Typeflag != tar.TypeReg || h.Size > maxFile || first != (h.Name == aboutName) || !first && !belongs(h.Name) {
			return a, fmt.Errorf("this is no backup of a host: %.60q doesn't belong there", h.Name)
		}
		b, err := io.ReadAll(in)
		if err != nil {
			return a, fmt.Errorf("the backup is damaged: %w", err)
		}
		if !first {
			files++
			if err := take(h.Name, b); err != nil {
				return a, err
			}
			continue
		}
		if err := json.Unmarshal(b, &a); err != nil || a.Format < 1 {
			return a, errors.New("this is no backup of a host: it doesn't say whose it is")
		}
		if a.Format > format {
			return a, fmt.Errorf("the backup was made by Duet %.20s, which is newer than this host's: update the host first", a.Version)
		}
	}
}

// Stage checks an archive and puts its files aside in perm, for the next boot to carry out.
func Stage(perm string, r io.Reader) (About, error) {
	dir := filepath.Join(perm, unstaged)
	if err := os.RemoveAll(dir); err != nil {
		return About{}, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return About{}, err
	}
	a, err := Read(r, func(name string, content []byte) error {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			return err
		}
		return write(filepath.Join(dir, name), content)
	})
	if err == nil {
		err = syncTree(dir)
	}
	if err == nil {
		err = Unstage(perm)
	}
	if err == nil {
		err = os.Rename(dir, filepath.Join(perm, staged))
	}
	if err != nil {
		return a, errors.Join(err, os.RemoveAll(dir))
	}
	return a, durable.SyncDir(perm)
}

// Unstage drops the staged archive, if there is one. It is renamed first, so that no boot applies half
// of it.
func Unstage(perm string) error {
	old := filepath.Join(perm, outdated)
	if err := os.RemoveAll(old); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(perm, staged), old); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(durable.SyncDir(perm), os.RemoveAll(old))
}

func write(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// syncTree has the names of all files below dir on the disk.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		return durable.SyncDir(path)
	})
}

// Apply carries out what Stage has put aside in perm. done is false if there was nothing.
func Apply(perm string) (done bool, err error) {
	from := filepath.Join(perm, staged)
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if empty, err := hasNoFiles(from); err != nil || empty {
		// A power cut has left that of one that was carried out, while it was removed.
		return false, errors.Join(err, os.RemoveAll(from))
	}
	// What a power cut interrupted is gone on with: files that have been moved already must stay.
	const moving = "moving"
	mark := filepath.Join(from, moving)
	if _, err := os.Stat(mark); err != nil {
		old, err := names(perm)
		if err != nil {
			return false, err
		}
		for _, name := range old {
			if _, err := os.Stat(filepath.Join(from, name)); err == nil {
				continue // it is replaced at once
			}
			if err := os.Remove(filepath.Join(perm, name)); err != nil {
				return false, err
			}
		}
		if err := errors.Join(write(mark, nil), durable.SyncDir(from)); err != nil {
			return false, err
		}
	}
	err = filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || path == mark {
			return err
		}
		name, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		to := filepath.Join(perm, name)
		if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		return os.Rename(path, to)
	})
	if err != nil {
		return false, err
	}
	return true, errors.Join(syncTree(filepath.Join(perm, config)), durable.SyncDir(perm), os.RemoveAll(from))
}

func hasNoFiles(dir string) (bool, error) {
	empty := true
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			empty = false
			return filepath.SkipAll
		}
		return err
	})
	return empty, err
}

// Rescue copies what an archive would have from one /perm to another, as far as it can be read. lost are the files that can't.
func Rescue(from, to string) (lost []string, err error) {
	list, err := names(from)
	if err != nil {
		return nil, err
	}
	for _, name := range list {
		b, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			lost = append(lost, name)
			continue
		}
		if len(b) > maxFile {
			continue
		}
		path := filepath.Join(to, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return lost, err
		}
		if err := os.WriteFile(path, b, 0o600); err != nil {
			return lost, err
		}
	}
	return lost, nil
}
