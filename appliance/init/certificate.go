package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	// sslDir is where gokrazy looks for its page's certificate. hvd takes the same one for its page.
	sslDir   = "/etc/ssl"
	certFile = "gokrazy-web.pem"
	keyFile  = "gokrazy-web.key.pem"
	// sslInMemory bounds what replaces sslDir: the certificate, and the bundle of authorities.
	sslInMemory = "size=8m,mode=755"
)

// setCertificate gives gokrazy the certificate that somebody put into /perm/ssl, or into the image. One that can't be used is
// taken away, and said so: gokrazy would end at it, and nobody could reach the host to repair it. Then the host shows
// a certificate of its own.
func setCertificate(say func(string)) {
	files, change, problems := chooseCertificate(filepath.Join(permDir, "ssl"), sslDir)
	for _, p := range problems {
		say(p)
	}
	if !change {
		return
	}
	if err := replaceDir(sslDir, files); err != nil {
		say(fmt.Sprintf("the certificate of the web page: %v", err))
	}
}

// chooseCertificate returns what is to be in the directory old: all that there is, and the certificate of preferred, or else
// its own. change says that this differs from what there is.
func chooseCertificate(preferred, old string) (files map[string][]byte, change bool, problems []string) {
	files = map[string][]byte{}
	entries, err := os.ReadDir(old)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, []string{fmt.Sprintf("certificates: %v", err)}
	}
	for _, e := range entries {
		if b, err := os.ReadFile(filepath.Join(old, e.Name())); err == nil {
			files[e.Name()] = b
		}
	}
	for _, dir := range []string{preferred, old} {
		cert, errCert := os.ReadFile(filepath.Join(dir, certFile))
		key, errKey := os.ReadFile(filepath.Join(dir, keyFile))
		if errors.Is(errCert, fs.ErrNotExist) && errors.Is(errKey, fs.ErrNotExist) {
			continue
		}
		err := errors.Join(errCert, errKey)
		if err == nil {
			_, err = tls.X509KeyPair(cert, key)
		}
		if err == nil {
			files[certFile], files[keyFile] = cert, key
			return files, dir != old, problems
		}
		problems = append(problems, fmt.Sprintf("the certificate in %s can't be used: %v", dir, err))
		change = change || dir == old
	}
	delete(files, certFile)
	delete(files, keyFile)
	return files, change, problems
}

// replaceDir covers a directory of the read-only root with one in memory that has these files.
func replaceDir(dir string, files map[string][]byte) error {
	if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, sslInMemory); err != nil {
		return err
	}
	var all []error
	for name, b := range files {
		mode := fs.FileMode(0o644)
		if name == keyFile {
			mode = 0o600
		}
		all = append(all, os.WriteFile(filepath.Join(dir, name), b, mode))
	}
	return errors.Join(all...)
}
