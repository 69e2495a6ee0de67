package hostset

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// Files are the paths at which a host keeps its settings.
type Files struct {
	Config   string // host.json
	Password string
	// Certificates is the directory of the owner's certificate. Booted has the copy made at boot.
	Certificates, Booted string
	// Write replaces a file durably; nil means durable.WriteFile.
	Write func(path string, b []byte) error
}

func (f Files) statePath() string { return filepath.Join(filepath.Dir(f.Config), "settings.json") }

func (f Files) write(path string, b []byte) error {
	if f.Write != nil {
		return f.Write(path, b)
	}
	return durable.WriteFile(path, b)
}

func readText(path string) string {
	b, _ := os.ReadFile(path) // an unreadable file counts as not set
	return string(b)
}

// reservePath is the copy of host.json from before a trial. Restoring it needs no free space.
func (f Files) reservePath() string { return filepath.Join(filepath.Dir(f.Config), ".host.json.undo") }

// written returns what host.json itself has, or its text if that can't be parsed.
func (f Files) written() (v Values, damaged []byte, err error) {
	b, err := os.ReadFile(f.Config)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if cfg, parseErr := hostcfg.Parse(b); parseErr == nil {
		return valuesOf(cfg), nil, err
	}
	return nil, b, err
}

// render returns host.json with the fields of next that diff names.
func render(written, next, diff Values) []byte {
	// A host without a name doesn't log in to the volume, and "volume" may refer to "mirror".
	fields := []string{"name", "mirror"}
	for path := range diff {
		fields = append(fields, field(path))
	}
	return append(written.without(fields...).with(next.only(fields...)).object(), '\n')
}

// read returns the settings in effect, with what pairing added.
func (f Files) read() Values {
	v := Values{}
	if cfg, err := hostcfg.Load(f.Config); err == nil {
		written, _, _ := f.written()
		v = valuesOf(cfg).with(written.only("direct")) // Load turns a hardware address into a name
	} else if p, _ := hostcfg.LoadPairing(hostcfg.PairingPath(f.Config)); p != nil {
		v = valuesOf(&hostcfg.Config{Name: p.Name, Peer: p.Peer, Volume: p.Volume, Mirror: p.Mirror})
	}
	for name, s := range sections {
		if content, err := s.load(f.Config); err == nil { // the daemon reports a damaged file
			v = v.with(sectionValues(name, content))
		}
	}
	v.setText(Password, strings.TrimSpace(readText(f.Password)))
	v.setText(UpdateKey, strings.TrimSpace(readText(hostcfg.UpdateKeyPath(f.Config))))
	v.setText(Certificate, readText(filepath.Join(f.Certificates, hostkey.CertificateFile))+
		readText(filepath.Join(f.Certificates, hostkey.CertificateKeyFile)))
	return v
}

// store writes the fields of next that diff names.
func (f Files) store(next, diff Values) error {
	for name, path := range map[string]string{Password: f.Password, UpdateKey: hostcfg.UpdateKeyPath(f.Config)} {
		if diff.Has(name) {
			if err := f.write(path, []byte(next.Text(name)+"\n")); err != nil {
				return err
			}
		}
	}
	for name, s := range sections {
		if diff.Has(name) {
			if err := f.storeSection(s.path(f.Config), next.sectionFile(name)); err != nil {
				return err
			}
		}
	}
	if diff.Has(Certificate) {
		if err := f.storeCertificate(next.Text(Certificate)); err != nil {
			return err
		}
	}
	if diff = diff.without(ownFiles...); len(diff) == 0 {
		return nil
	}
	written, damaged, err := f.written()
	if err == nil && len(damaged) > 0 {
		err = f.write(f.Config+".damaged", damaged)
	}
	if err == nil {
		err = f.write(f.Config, render(written, next, diff))
	}
	if err != nil {
		return err
	}
	return f.storePairing(next, diff)
}

// storePairing updates pair.json so that it doesn't override a change. Its peer takes precedence
// over host.json's, and its volume and port apply where host.json has none.
func (f Files) storePairing(next, diff Values) error {
	path := hostcfg.PairingPath(f.Config)
	p, _ := hostcfg.LoadPairing(path) // if it is damaged, pairing will replace it
	cfg, err := next.Config()
	if p == nil || err != nil || !diff.Has("name", "peer", "volume", "mirror", "direct") {
		return err
	}
	p.Name, p.Peer = cfg.Name, cfg.Peer
	if diff.Has("volume") {
		p.Volume = nil
	}
	if p.Mirror != nil {
		p.Mirror = cfg.Mirror
	}
	if diff.Has("direct") {
		p.Direct, p.DirectMAC = "", ""
	}
	return p.Store(path)
}

func (f Files) storeSection(path string, content []byte) error {
	dir := filepath.Dir(path)
	err := os.Mkdir(dir, 0o700)
	if err == nil {
		err = durable.SyncDir(filepath.Dir(dir))
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return f.write(path, content)
}

func (f Files) storeCertificate(text string) error {
	chain, key := splitPEM(text)
	if err := os.MkdirAll(f.Certificates, 0o700); err != nil {
		return err
	}
	var errs error
	for name, content := range map[string]string{hostkey.CertificateFile: chain, hostkey.CertificateKeyFile: key} {
		path := filepath.Join(f.Certificates, name)
		if text != "" {
			errs = errors.Join(errs, f.write(path, []byte(content)))
			continue
		}
		_ = os.Remove(filepath.Join(f.Booted, name)) // a file that is part of the image stays
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			errs = errors.Join(errs, err)
		}
	}
	return errors.Join(errs, durable.SyncDir(f.Certificates), hostcfg.SyncDir(f.Certificates))
}
