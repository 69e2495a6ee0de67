package platform

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// showLimit bounds how long a console may take a text: a serial line may be held up.
	showLimit = 2 * time.Second
	// firstProgram exists only in the hosts' image.
	firstProgram = "/gokrazy/init"
	// shell is the program that gokrazy starts upon input on the serial line. Only tests put one
	// there.
	shell = "/perm/sh"
)

// consoles are the devices of the kernel's consoles: the screen, and the serial line.
func consoles() (paths []string) {
	active, _ := os.ReadFile("/sys/class/tty/console/active") // without it there are none
	for _, name := range strings.Fields(string(active)) {
		paths = append(paths, filepath.Join("/dev", filepath.Base(name)))
	}
	return paths
}

// Show writes text to the machine's consoles.
func Show(text string) {
	text = strings.ReplaceAll(text, "\n", "\r\n")
	for _, path := range consoles() {
		f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
		if err != nil {
			continue
		}
		// Whoever doesn't look at this console misses nothing.
		_ = f.SetWriteDeadline(time.Now().Add(showLimit))
		_, _ = f.WriteString(text)
		f.Close()
	}
}

// Keyboards are the consoles whose input is the daemon's. On a computer that doesn't run the hosts'
// image there are none.
func Keyboards() []string {
	if _, err := os.Stat(firstProgram); err != nil {
		return nil
	}
	_, noShell := os.Stat(shell)
	return slices.DeleteFunc(consoles(), func(path string) bool {
		return noShell == nil && strings.HasPrefix(path, "/dev/ttyS")
	})
}

// OpenKeyboard opens a console so that each key is read as it is typed, without an echo. Output is
// treated as before, since other programs write there, too.
func OpenKeyboard(path string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err == nil {
		t.Iflag &^= unix.ICRNL | unix.IXON
		t.Lflag &^= unix.ICANON | unix.ECHO | unix.ISIG | unix.IEXTEN
		t.Cflag |= unix.CREAD | unix.CLOCAL
		t.Cc[unix.VMIN], t.Cc[unix.VTIME] = 1, 0
		err = unix.IoctlSetTermios(fd, unix.TCSETS, t)
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}
