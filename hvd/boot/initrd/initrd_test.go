package initrd

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/ulikunitz/xz"
	"github.com/ulikunitz/xz/lzma"

	"github.com/duet-ft/duet/image/tier"
)

// archive makes a cpio archive; names and contents take turns.
func archive(files ...string) []byte {
	var b []byte
	add := func(name, content string) {
		b = fmt.Appendf(b, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%s\x00",
			1, 0o100644, 0, 0, 1, 0, len(content), 0, 0, 0, 0, len(name)+1, 0, name)
		b = append(b, make([]byte, -len(b)&3)...)
		b = append(b, content...)
		b = append(b, make([]byte, -len(b)&3)...)
	}
	for i := 0; i < len(files); i += 2 {
		add(files[i], files[i+1])
	}
	add(trailer, "")
	return append(b, make([]byte, -len(b)&511)...)
}

// packers are the methods that Go packages write.
var packers = map[string]func(w io.Writer) (io.WriteCloser, error){
	"gzip": func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil },
	"xz":   func(w io.Writer) (io.WriteCloser, error) { return xz.NewWriter(w) },
	"xz in blocks, with CRC32": func(w io.Writer) (io.WriteCloser, error) {
		return xz.WriterConfig{BlockSize: 1000, CheckSum: xz.CRC32}.NewWriter(w)
	},
	"lzma": func(w io.Writer) (io.WriteCloser, error) { return lzma.NewWriter(w) },
	"lz4": func(w io.Writer) (io.WriteCloser, error) {
		z := lz4.NewWriter(w)
		return z, z.Apply(lz4.LegacyOption(true))
	},
	"zstd":                 func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w) },
	"zstd with a checksum": func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w, zstd.WithEncoderCRC(true)) },
}

func pack(t testing.TB, method string, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := packers[method](&out)
	if err == nil {
		_, err = w.Write(b)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// list returns names and contents in turn.
func list(b []byte) (all []string, err error) {
	err = Walk(b, func(f File) error {
		content, err := io.ReadAll(f.Content)
		if err != nil {
			return err
		}
		if int64(len(content)) != f.Size {
			return fmt.Errorf("%s has %d bytes instead of %d", f.Name, len(content), f.Size)
		}
		all = append(all, f.Name, string(content))
		return nil
	})
	return all, err
}

// TestWalk reads initrds as distributions make them: microcode before the packed archive, and zeros behind it. One more archive comes last, as
// a boot loader that is given two initrds has it.
func TestWalk(t *testing.T) {
	microcode := []string{"kernel/x86/microcode/GenuineIntel.bin", "microcode"}
	system := []string{"init", "#!/bin/sh\n", "usr/lib/modules/6.1/kernel/virtio_blk.ko", strings.Repeat("driver ", 5000), "etc/empty", ""}
	last := []string{"last", "one"}
	want := slices.Concat(microcode, system, last)
	for method := range packers {
		b := slices.Concat(archive(microcode...), pack(t, method, archive(system...)), make([]byte, 7), archive(last...))
		got, err := list(b)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %v, %d names and contents instead of %d", method, err, len(got), len(want))
		}
	}
	if got, err := list(archive("./usr/bin/true", "x", "/etc", "")); err != nil || got[0] != "usr/bin/true" || got[2] != "etc" {
		t.Errorf("names %q, %v", got, err)
	}
	if got, err := list(append(archive("a", "b"), "junk"...)); err != nil || len(got) != 2 {
		t.Errorf("with junk behind it: %q, %v", got, err)
	}
}

func TestWalkBzip2(t *testing.T) {
	path, err := exec.LookPath("bzip2")
	if err != nil {
		t.Skip("bzip2 isn't installed")
	}
	cmd := exec.Command(path)
	cmd.Stdin = bytes.NewReader(archive("a", "b"))
	b, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := list(append(b, archive("c", "d")...)); err != nil || !slices.Equal(got, []string{"a", "b", "c", "d"}) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestWalkSaysWhatIsWrong(t *testing.T) {
	whole := archive("init", strings.Repeat("0123456789", 2000))
	huge := bytes.Clone(whole)
	copy(huge[54:], "ffffffff")
	for _, c := range []struct {
		name string
		b    []byte
		want error
	}{
		{"empty", nil, ErrDamaged},
		{"zeros", make([]byte, 4096), ErrDamaged},
		{"text", []byte("no initrd"), ErrDamaged},
		{"half an archive", whole[:len(whole)/2], ErrDamaged},
		{"without its trailer", whole[:110+6+20000], ErrDamaged},
		{"a file of 4 GiB", huge, ErrUnsupported},
		{"lzop", []byte("\x89LZO\x00\x0d\x0a"), ErrUnsupported},
	} {
		if _, err := list(c.b); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
	for method := range packers {
		b := pack(t, method, whole)
		if _, err := list(b[:len(b)/2]); !errors.Is(err, ErrDamaged) {
			t.Errorf("half of %s: %v", method, err)
		}
	}
}

// TestWalkARealInitrd reads the initrd that DUET_TEST_INITRD names.
func TestWalkARealInitrd(t *testing.T) {
	tier.In(t, "nightly")
	name := os.Getenv("DUET_TEST_INITRD")
	if name == "" {
		t.Skip("DUET_TEST_INITRD names no initrd")
	}
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	files, hasInit := 0, false
	if err := Walk(b, func(f File) error {
		files++
		hasInit = hasInit || f.Name == "init"
		if strings.Contains(f.Name, "virtio") || strings.Contains(f.Name, "modules.") || strings.HasPrefix(f.Name, "conf/") {
			t.Log(f.Name, f.Size)
		}
		return nil
	}); err != nil || !hasInit {
		t.Errorf("found init: %v; error: %v", hasInit, err)
	}
	t.Logf("%d files", files)
}

func FuzzWalk(f *testing.F) {
	small := archive("init", "x", "lib/modules/1/modules.builtin", "kernel/a.ko\n")
	f.Add(small)
	for method := range packers {
		f.Add(pack(f, method, small))
		f.Add(append(bytes.Clone(small), pack(f, method, small)...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		size := int64(0)
		err := Walk(b, func(f File) error {
			n, err := io.Copy(io.Discard, f.Content)
			if size += n; n > f.Size || err != nil {
				return err
			}
			return nil
		})
		if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrUnsupported) {
			t.Logf("another error: %v", err)
		}
		if size > maxUnpacked {
			t.Fatal("more was read than is allowed")
		}
	})
}
